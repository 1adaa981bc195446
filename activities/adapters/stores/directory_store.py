"""A directory as a store. An object gets its name only when it is complete and on disk."""

import errno
import hashlib
import json
import math
import os
import shlex
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from io import FileIO
from pathlib import Path

from activities.durable_files import (
    PART_SUFFIX,
    get_part_target,
    make_private_directory,
    open_part,
    replace_file,
    sync_directory,
)
from activities.path_checks import is_directory, is_regular_file, path_exists
from quorate.common.advice import Advice
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, BadInput, Denied, Missing, NoSpace, QuorateError, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.ports import CREATE_ONLY, StoredObject

READ_BYTES = 1 << 20

ERROR_KINDS: dict[int, type[QuorateError]] = {
    errno.ENOENT: Missing,
    errno.EEXIST: AlreadyThere,
    errno.EACCES: Denied,
    errno.EPERM: Denied,
    errno.EROFS: Denied,
    errno.ENOTDIR: Denied,
    errno.EISDIR: Denied,
    errno.ENAMETOOLONG: Denied,
}


@contextmanager
def map_disk_errors(what: str) -> Iterator[None]:
    """Map errors: a full or failing disk is retryable, a missing right is not."""
    try:
        yield
    except OSError as error:
        raise ERROR_KINDS.get(error.errno or 0, Unreachable)(f"{what}: {error.strerror or error}") from error


@dataclass(frozen=True, slots=True)
class DirectoryStore:
    """A store in a directory. With a state directory, a known store is unreachable while it is not mounted."""

    directory: str
    state: Path | None = None
    reserve_bytes: int = 0  # that a put leaves free

    @property
    def root(self) -> Path:
        return Path(self.directory)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Store an object under a new name."""
        target = self._path(key)
        what, size_bytes = f"put {target}", 0
        with ExitStack() as stack:  # an error of `chunks` or `tick` is not one of this disk
            with map_disk_errors(what):
                self._prepare_write(target.parent)
                part = stack.enter_context(open_part(target))
            for chunk in chunks:
                with map_disk_errors(what):
                    if self.reserve_bytes and shutil.disk_usage(part.path).free - len(chunk) < self.reserve_bytes:
                        raise NoSpace(f"{what}: {self.reserve_bytes >> 20} MiB of this disk have to stay free")
                    part.write_content(chunk)
                size_bytes += len(chunk)
                tick(f"{size_bytes >> 20} MiB stored")
            with map_disk_errors(what):
                return StoredObject(key, size_bytes, unchecked=() if part.create_target() else (CREATE_ONLY,))

    def get(self, key: str) -> Iterator[bytes]:
        path = self._path(key)
        with map_disk_errors(f"get {path}"):
            file = path.open("rb", buffering=0)
        return read_chunks(path, file)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        """List objects. The prefix need not end at a slash, as in S3."""
        found = []
        with map_disk_errors(f"ls {self.root / prefix}"):
            for path in self._list_files(prefix, skip):
                if not path.name.endswith(PART_SUFFIX) and (key := self._key(path)).startswith(prefix):
                    with suppress(FileNotFoundError):  # removed since it was listed
                        found.append(build_stored(key, path.stat()))
        return tuple(sorted((each for each in found if each.key != MARKER_FILE), key=lambda each: each.key))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List incomplete files: another process writes them, or a killed worker left them."""
        with map_disk_errors(f"ls {self.root / prefix}"):
            parts = [path for path in self._list_files(prefix) if path.name.endswith(PART_SUFFIX)]
            return tuple(
                IncompleteUpload(self._key(get_part_target(path)), self._key(path), get_last_write(path))
                for path in sorted(parts)
            )

    def abandon(self, upload: IncompleteUpload) -> None:
        with map_disk_errors(f"abandon {self.root / upload.id}"):
            self._path(upload.id).unlink(missing_ok=True)

    def remove(self, key: str) -> None:
        """Remove an object, and the directories that become empty."""
        path = self._path(key)
        with map_disk_errors(f"remove {path}"):
            path.unlink()
            sync_directory(path.parent)
        for empty in path.parents[: len(path.relative_to(self.root).parts) - 1]:
            with suppress(OSError):  # the directory is not empty, or another process has removed it
                empty.rmdir()
                sync_directory(empty.parent)

    def remove_many(self, keys: Collection[str]) -> None:
        for key in keys:
            with suppress(Missing):
                self.remove(key)

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        raise Denied(f"lock {self._path(key)} until {until:%Y-%m-%d} ({mode}): a directory store has no locks")

    def describe_lock(self, key: str) -> str:
        """Return no lock: a directory has none."""
        path = self._path(key)
        if not is_regular_file(path):
            raise Missing(f"{path} does not exist")
        return ""

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:  # noqa: ARG002 - of the port
        """Return no hidden versions: a deleted file is gone."""
        self._path(prefix + "x")
        return ()

    def check(self) -> None:
        with map_disk_errors(f"directory {self.root}"):
            self._require_store()
            self._prepare_write(self.root)
            with open_part(self.root / "probe"):
                pass

    def _list_files(self, prefix: str, skip: str = "") -> Iterator[Path]:
        """Yield the files in the prefix's directory, and in those of its folders that match the prefix."""
        for folder, folders, files in os.walk(self._path(prefix + "x").parent, onerror=raise_unless_absent):
            home = Path(folder)
            base = "" if home == self.root else f"{self._key(home)}/"
            folders[:] = [name for name in folders if (key := f"{base}{name}/").startswith(prefix) and key != skip]
            yield from (home / name for name in files)

    def _path(self, key: str) -> Path:
        """Return the path of a key. Every use of the store begins here, so its presence is checked too."""
        path = self.root / key
        if ".." in path.parts or path == self.root or self.root not in path.parents:
            raise BadInput(f"{key!r} is not a valid key")
        self._require_store()
        return path

    def _require_store(self) -> None:
        if self.state:
            with map_disk_errors(f"directory {self.root}"):
                DirectoryMarker(self.root, self.state).require_store()

    def _prepare_write(self, folder: Path) -> None:
        make_private_directory(folder)
        if self.state:
            DirectoryMarker(self.root, self.state).mark_store()

    def _key(self, path: Path) -> str:
        return path.relative_to(self.root).as_posix()


def raise_unless_absent(error: OSError) -> None:
    """A folder that cannot be listed is not empty: it may hold the newest backup, or a mark that protects one."""
    if error.errno not in {errno.ENOENT, errno.ENOTDIR} and Path(error.filename or "").name != "lost+found":
        raise error


def build_stored(key: str, seen: os.stat_result) -> StoredObject:
    return StoredObject(key, seen.st_size, f"{seen.st_ino}-{seen.st_mtime_ns}")


def get_last_write(path: Path) -> float:
    """Return the time of the last write. A file that its worker has just removed counts as written now."""
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return math.inf


def read_chunks(path: Path, file: FileIO) -> Iterator[bytes]:
    with map_disk_errors(f"read {path}"), file:
        while chunk := file.read(READ_BYTES):
            yield chunk


# Tell a new directory store from one whose disk is not mounted: both are empty.

MARKER_FILE = "QUORATE_STORE"  # no cluster can have this name
MARKER_TEXT = "Quorate keeps backups here. Without this file it assumes that the disk is not mounted.\n"


@dataclass(frozen=True, slots=True)
class DirectoryMarker:
    """The marker file in a store, and the note in the state directory that this machine knows the store.

    A store of an older version has no marker until it is written to. It is known by its content.
    """

    root: Path
    state: Path

    @property
    def marker(self) -> Path:
        return self.root / MARKER_FILE

    @property
    def note(self) -> Path:
        return self.state / f"store-{hashlib.sha256(bytes(self.root)).hexdigest()[:16]}.json"

    def require_store(self) -> None:
        """Raise Unreachable if the store was known and is not there. Remember one that is there."""
        was_marked = self._read_note()
        if path_exists(self.marker):
            if not was_marked:
                self._write_note(marked=True)
        elif was_marked or (was_marked is not None and self._is_empty()):
            root, marker = shlex.quote(str(self.root)), shlex.quote(str(self.marker))
            parent = shlex.quote(str(next(each for each in (self.root, *self.root.parents) if path_exists(each))))
            problem = "is empty or missing" if self._is_empty() else f"has lost its file {MARKER_FILE}"
            raise Unreachable(
                f"the store {self.root} was in use and now {problem}; its disk may not be mounted",
                next=Advice(
                    f"df -h {parent}",
                    comment="mount the disk; to use the directory as it is",
                    then=Advice(f"mkdir -p {root} && touch {marker}"),
                ),
            )
        elif was_marked is None and not self._is_empty():
            self._write_note(marked=False)

    def mark_store(self) -> None:
        """Write the marker into a store that is about to be written to."""
        if not path_exists(self.marker):
            with suppress(OSError):  # the write that follows reports what is wrong, or needs no right at the root
                replace_file(self.marker, MARKER_TEXT.encode())
            self._write_note(marked=path_exists(self.marker))

    def note_earlier_use(self, has_cached_backups: Callable[[], bool]) -> None:
        """Remember a store that only an older version has used, which wrote no note."""
        if self._read_note() is None and has_cached_backups():
            self._write_note(marked=False)

    def _is_empty(self) -> bool:
        return not is_directory(self.root) or all(each.name == "lost+found" for each in self.root.iterdir())

    def _read_note(self) -> bool | None:
        """Return whether the store had a marker; None if this machine does not know the store."""
        try:
            return bool(json.loads(self.note.read_text())["marked"])
        except FileNotFoundError, NotADirectoryError, ValueError, KeyError, TypeError:
            return None

    def _write_note(self, *, marked: bool) -> None:
        with suppress(OSError):  # a restore must not depend on the state directory; the next use tries again
            replace_file(self.note, json.dumps({"directory": str(self.root), "marked": marked}).encode())
