"""Keep the newest backup of a proof of the log on this machine, because the next proof begins with it.

The file has the bytes of the store. It is kept only if they are encrypted, and if the disk has plenty of room.
"""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from activities.engine.store_wrappers import StoreWrapper
from quorate.backup.catalogue import Manifest
from quorate.errors import Failed

KEPT_FOLDER = "proved"
FREE_SHARE = 0.1  # of the free space, for the files of all clusters together
READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class KeptBackupStore(StoreWrapper):
    """Reads one backup from its file in `folder` if that is sound, and otherwise writes the file on the way."""

    manifest: Manifest
    folder: Path  # of the cluster

    def get(self, key: str) -> Iterator[bytes]:
        assert key == self.manifest.key
        path = self.folder / self.manifest.stored_sha256
        return self._read_file(path) if self._is_sound(path) else self._download(path)

    def _is_sound(self, path: Path) -> bool:
        with suppress(OSError), path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == self.manifest.stored_sha256
        return False

    def _read_file(self, path: Path) -> Iterator[bytes]:
        try:
            with path.open("rb") as file:
                yield from iter(partial(file.read, READ_BYTES), b"")
        except OSError as error:
            raise Failed(f"{path} cannot be read: {error.strerror}") from error

    def _download(self, path: Path) -> Iterator[bytes]:
        """Ignore errors of the disk. The next proof finds the file incomplete, and downloads the backup again."""
        with ExitStack() as stack:
            copy = None
            with suppress(OSError):
                self.folder.mkdir(0o700, parents=True, exist_ok=True)
                if self.manifest.encryption and self._has_room():
                    copy = stack.enter_context(path.open("wb", buffering=0))
            for chunk in self.store.get(self.manifest.key):
                if copy:
                    with suppress(OSError):
                        copy.write(chunk)
                yield chunk

    def _has_room(self) -> bool:
        kept_bytes = sum(each.stat().st_size for each in self.folder.parent.glob("*/*"))
        needed_bytes = kept_bytes + self.manifest.stored_bytes + self.manifest.size_bytes  # the proof unpacks it
        return needed_bytes <= FREE_SHARE * shutil.disk_usage(self.folder).free


def remove_other_backups(folder: Path, *kept: Manifest) -> None:
    with suppress(OSError):
        for path in folder.iterdir():
            if all(path.name != each.stored_sha256 for each in kept):
                path.unlink()
