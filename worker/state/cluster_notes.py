"""Small files in which this machine notes one fact for each cluster, such as since when it takes no writes."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import get_ident
from typing import Generic, TypeVar

from pydantic import TypeAdapter, ValidationError

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ClusterNotes(Generic[T]):
    """A note only adds to what the stores and the members show. So no error of the disk is reported."""

    state: Path
    name: str
    adapter: TypeAdapter[T]

    def read(self, cluster: str) -> T | None:
        try:
            return self.adapter.validate_json(self._get_path(cluster).read_bytes())
        except (OSError, ValidationError):
            return None

    def write(self, cluster: str, note: T | None) -> None:
        """Replace the file, or remove it if `note` is None."""
        path = self._get_path(cluster)
        with suppress(OSError):
            if note is None:
                path.unlink(missing_ok=True)
                return
            part = path.with_suffix(f".{os.getpid()}-{get_ident()}.part")
            part.write_bytes(self.adapter.dump_json(note))
            part.replace(path)

    def _get_path(self, cluster: str) -> Path:
        return self.state / f"{self.name}-{cluster}.json"
