"""Record running uploads of this machine as files, so that unfinished ones are known after a crash."""

import hashlib
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from activities.durable_files import make_private_directory, replace_file
from quorate.common.errors import Failed


@contextmanager
def map_upload_errors(what: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Failed(f"{what} ({error}), so no backup is stored") from error


@dataclass(frozen=True, slots=True)
class FileUploads:
    folder: Path
    active_since: float = 0.0
    _live: set[tuple[str, str]] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def storing(self, place: str, key: str) -> Iterator[None]:
        """Record the upload before its first byte.

        Remove the record once the object is complete, but not after a failure.
        """
        with map_upload_errors(f"{self.folder} cannot be written"):
            make_private_directory(self.folder)
            replace_file(self._path(place, key), json.dumps({"place": place, "key": key}).encode())
        with self._lock:
            self._live.add((place, key))
        try:
            yield
            self.forget(place, key)
        finally:
            with self._lock:
                self._live.discard((place, key))

    def live(self, place: str) -> frozenset[str]:
        with self._lock:
            return frozenset(key for at, key in self._live if at == place)

    def left(self, place: str) -> frozenset[str]:
        noted = (each for each in map(read_upload, self.folder.glob("*.json")) if each[0] == place)
        return frozenset(key for _, key in noted) - self.live(place)

    def forget(self, place: str, key: str) -> None:
        with map_upload_errors(f"{self.folder} cannot be written"):
            self._path(place, key).unlink(missing_ok=True)

    def _path(self, place: str, key: str) -> Path:
        name = hashlib.sha256(f"{place} {key}".encode()).hexdigest()
        return self.folder / f"{name[:32]}.json"


def read_upload(path: Path) -> tuple[str, str]:
    """Parse the record; empty if it is incomplete, because its upload had not begun."""
    try:
        noted = json.loads(path.read_text())
        return str(noted["place"]), str(noted["key"])
    except OSError, ValueError, KeyError, TypeError:
        return "", ""
