"""Small files in which this machine notes one fact for each cluster, such as since when it takes no writes."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from activities.durable_files import remove_file, replace_file


@dataclass(frozen=True, slots=True)
class ClusterNotes[T]:
    """A note only adds to what the stores and the members show. So no error of the disk is reported."""

    state: Path
    name: str
    adapter: TypeAdapter[T]

    def read(self, cluster: str) -> T | None:
        try:
            return self.adapter.validate_json(self._get_path(cluster).read_bytes())
        except OSError, ValidationError:
            return None

    def write(self, cluster: str, note: T | None) -> None:
        """Replace the file, or remove it if `note` is None."""
        path = self._get_path(cluster)
        with suppress(OSError):
            if note is None:
                remove_file(path)
            else:
                replace_file(path, self.adapter.dump_json(note))

    def _get_path(self, cluster: str) -> Path:
        return self.state / f"{self.name}-{cluster}.json"
