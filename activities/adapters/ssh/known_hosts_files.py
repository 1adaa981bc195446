"""Files of pinned host keys. Each is replaced completely or not at all."""

import fcntl
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from activities.user_files import read_user_file
from quorate.errors import BadInput, Denied
from quorate.text.encoding import decode_file_text

KEEP_BYTES = "surrogateescape"  # a comment may have any encoding, and is written back unchanged


class LocalKnownHosts:
    """Reads and writes known_hosts files. A missing file counts as empty."""

    def read(self, path: str) -> str:
        try:
            return read_known_hosts(Path(path))
        except (OSError, BadInput) as error:
            raise Denied(f"{path} cannot be read as known_hosts: {error}") from error

    def rewrite(self, path: str, change: Callable[[str], str], keep: str) -> str:
        """Replace the file, and keep the old one under the returned name. Readers see the old or the new file."""
        file = Path(path).resolve()  # keep a symbolic link, and replace its target
        kept = file.with_name(f"{file.name}.before-{keep}")
        part = file.with_name(f"{file.name}.{keep}.part")
        try:
            with lock_folder(file.parent):
                text = change(self.read(str(file)))
                if file.exists():
                    shutil.copy2(file, kept)
                    sync_folder(kept)
                write_like(part, text, like=file)
                part.replace(file)
                sync_folder(file.parent)
        except OSError as error:
            with suppress(OSError):
                part.unlink()
            raise Denied(f"{path} cannot be written and was not changed: {error}") from error
        return str(kept) if kept.exists() else ""


def read_known_hosts(path: Path) -> str:
    """Return the text. A file in UTF-16, as PowerShell writes it, is decoded, and is UTF-8 after a change."""
    data = read_user_file(path) if path.exists() else b""
    is_wide = b"\0" in data[:4]
    return decode_file_text(data, str(path)) if is_wide else data.decode(errors=KEEP_BYTES)


@contextmanager
def lock_folder(folder: Path) -> Iterator[None]:
    """Lock the directory, so that two processes pin keys one after the other."""
    handle = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield
    finally:
        os.close(handle)


def write_like(path: Path, text: str, like: Path) -> None:
    """Write the file to disk, with the mode and the owner of the file that it replaces."""
    with path.open("w", encoding="utf-8", errors=KEEP_BYTES) as file:
        if like.exists():
            shutil.copymode(like, path)
            there = like.stat()
            if (there.st_uid, there.st_gid) != (os.geteuid(), os.getegid()):
                os.chown(path, there.st_uid, there.st_gid)
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def sync_folder(path: Path) -> None:
    handle = os.open(path, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)
