"""The file with the time since which a cluster takes no writes. Each look at a lost quorum reads and replaces it."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import get_ident

from pydantic import ValidationError

from quorate.cluster.state import WriteStop
from quorate.engine.operation_records import get_type_adapter


@dataclass(frozen=True, slots=True)
class WriteStopFiles:
    """Without the file, a loss only has a wider bound. So no error of the disk is reported."""

    state: Path

    def read(self, cluster: str) -> WriteStop | None:
        try:
            stop: WriteStop = get_type_adapter(WriteStop).validate_json(self._get_path(cluster).read_bytes())
        except (OSError, ValidationError):
            return None
        return stop

    def write(self, cluster: str, stop: WriteStop | None) -> None:
        """Replace the file, or remove it if the cluster may take writes."""
        path = self._get_path(cluster)
        with suppress(OSError):
            if stop is None:
                path.unlink(missing_ok=True)
                return
            part = path.with_suffix(f".{os.getpid()}-{get_ident()}.part")
            part.write_bytes(get_type_adapter(WriteStop).dump_json(stop))
            part.replace(path)

    def _get_path(self, cluster: str) -> Path:
        return self.state / f"write-stop-{cluster}.json"
