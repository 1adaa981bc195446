"""Write files on this machine so that they survive a power cut. Every function raises OSError.

A file is on the disk once it and the directory that names it are synced. Without the first sync, a renamed file is
empty after a power cut; without the second, the former name comes back.
"""

import errno
import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from io import FileIO
from pathlib import Path

from activities.path_checks import path_exists

PART_SUFFIX = ".part"
PRIVATE_MODE = 0o600
USUAL_MODE = 0o666  # the umask takes from it
NO_HARD_LINKS = frozenset({errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS})  # exFAT and some shares
NO_DIRECTORY_SYNC = frozenset({errno.EINVAL, errno.EACCES})  # some shares, and a directory that cannot be listed

Content = bytes | Iterable[bytes]


@dataclass(frozen=True, slots=True)
class PartFile:
    """The content of `target`, under a hidden name until it is complete."""

    target: Path
    path: Path
    file: FileIO

    def write_content(self, content: Content) -> None:
        for chunk in (content,) if isinstance(content, bytes) else content:
            _write_chunk(self.file, chunk)

    def copy_access(self, model: Path) -> None:
        """Take the owner and the mode of another file."""
        wanted, own = model.stat(), self.path.stat()
        if (wanted.st_uid, wanted.st_gid) != (own.st_uid, own.st_gid):
            os.chown(self.path, wanted.st_uid, wanted.st_gid)
        self.path.chmod(wanted.st_mode)

    def replace_target(self) -> None:
        self._close_file()
        rename_file(self.path, self.target)

    def create_target(self) -> bool:
        """Give the file its name, or raise FileExistsError.

        Return False if the file system has no hard links. Then two writers at the same moment can both succeed.
        """
        self._close_file()
        try:
            os.link(self.path, self.target)
        except OSError as error:
            if error.errno not in NO_HARD_LINKS:
                raise
            if os.path.lexists(self.target):
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(self.target)) from error
            rename_file(self.path, self.target)
            return False
        self.path.unlink(missing_ok=True)  # before the sync, so that no second name of a secret comes back
        sync_directory(self.target.parent)
        return True

    def _close_file(self) -> None:
        os.fsync(self.file.fileno())
        self.file.close()


@contextmanager
def open_part(target: Path, mode: int = PRIVATE_MODE) -> Iterator[PartFile]:
    """Begin a file beside `target`. It is removed unless the block gives it its name."""
    path = target.with_name(f".{target.name}.{os.urandom(8).hex()}{PART_SUFFIX}")
    try:
        file = FileIO(path, "xb", opener=lambda name, flags: os.open(name, flags, mode))
    except OSError as error:
        error.filename = str(target)  # the hidden name tells a person nothing
        raise
    try:
        yield PartFile(target, path, file)
    finally:  # the first error is the one to report
        with suppress(OSError):
            file.close()
        with suppress(OSError):
            path.unlink()


def replace_file(path: Path, content: Content, mode: int = USUAL_MODE) -> None:
    """Write a file. Readers and a power cut find the whole former file, or the whole new one."""
    with open_part(path, mode) as part:
        part.write_content(content)
        part.replace_target()


def replace_file_like(path: Path, content: Content, *, model: Path) -> None:
    """Write a file with the owner and the mode of `model`. At no moment can more accounts read it."""
    with open_part(path) as part:
        part.write_content(content)
        part.copy_access(model)
        part.replace_target()


def create_file(path: Path, content: Content, mode: int = PRIVATE_MODE) -> None:
    """Write a new file completely or not at all. FileExistsError if the name is taken."""
    with open_part(path, mode) as part:
        part.write_content(content)
        part.create_target()


def append_to_file(path: Path, data: bytes) -> None:
    """Append the data, and create the file if it is missing. After an error, the file ends where it did before."""
    with FileIO(path, "ab") as file:
        size_bytes = file.tell()
        try:
            _write_chunk(file, data)
            os.fsync(file.fileno())
        except OSError:
            file.truncate(size_bytes)
            raise
    if not size_bytes:
        sync_directory(path.parent)


def rename_file(source: Path, target: Path) -> None:
    """Rename a file within its directory, also over another one."""
    source.replace(target)
    sync_directory(target.parent)


def link_file(source: Path, target: Path) -> None:
    """Give a file a second name. FileExistsError if the name is taken."""
    os.link(source, target)
    sync_directory(target.parent)


def remove_file(path: Path) -> None:
    """Remove a file if it exists. A read-only file system refuses even to unlink a missing one."""
    if path_exists(path):
        path.unlink(missing_ok=True)
        sync_directory(path.parent)


def remove_parts(target: Path) -> None:
    """Remove what killed writers of this file have left."""
    for each in target.parent.glob(f".*{PART_SUFFIX}"):
        if get_part_target(each) == target:
            each.unlink(missing_ok=True)


def get_part_target(part: Path) -> Path:
    return part.with_name(part.name.removesuffix(PART_SUFFIX).rpartition(".")[0].removeprefix(".") or part.name)


def make_private_directory(path: Path) -> None:
    """Create the directory, and every missing parent, with mode 0700. `mkdir` gives that only to the last one."""
    if path_exists(path):
        return
    for each in reversed([each for each in (path, *path.parents) if not path_exists(each)]):
        each.mkdir(mode=0o700, exist_ok=True)
        sync_directory(each.parent)


def sync_directory(path: Path) -> None:
    try:
        with _open_directory(path) as descriptor:
            os.fsync(descriptor)
    except OSError as error:
        if error.errno not in NO_DIRECTORY_SYNC:
            raise


@contextmanager
def lock_directory(path: Path) -> Iterator[None]:
    """Let processes read and replace a file of this directory one after the other."""
    with _open_directory(path) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


@contextmanager
def _open_directory(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _write_chunk(file: FileIO, chunk: bytes) -> None:
    """Write the whole chunk: on an almost full disk one write may take only a part."""
    left = memoryview(chunk)
    while left:
        left = left[file.write(left) :]
