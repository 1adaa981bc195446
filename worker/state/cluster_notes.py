"""Small files in which this machine notes one fact for each cluster, such as since when it takes no writes."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter

from activities.durable_files import remove_file, replace_file
from worker.state.state_files import read_state_file


@dataclass(frozen=True, slots=True)
class ClusterNotes[T]:
    """A note only adds to what the stores and the members show. So no error of the disk is reported."""

    state: Path
    name: str
    adapter: TypeAdapter[T]

    def read(self, cluster: str) -> T | None:
        return read_state_file(self._get_path(cluster), self.adapter)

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
