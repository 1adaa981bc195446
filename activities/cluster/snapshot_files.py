"""Open and check a snapshot that another program has saved, on this machine or on a node. Nothing is stored."""

import gzip
import io
import os
import re
import stat
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import chain, count, takewhile
from pathlib import Path
from typing import IO, Any

import zstandard

from activities.continuous.fold_file import open_file_copy
from activities.streams.codecs import decompress_zstd
from activities.zip_files import IndexReader, open_zip
from quorate.backup.snapshot_file import FileLocation, SnapshotFile
from quorate.common.advice import advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, CommandFailed, Corrupt
from quorate.etcd.database.bbolt import read_meta_page
from quorate.etcd.database.last_revision import ReadAt
from quorate.etcd.database.page_check import PageCheck
from quorate.etcd.database.snapshot_check import PIECE_BYTES, TRAILER_BYTES, SnapshotCheck, join_blobs
from quorate.etcd.members_in_database import read_snapshot_origin
from quorate.inventory.models import Cluster
from quorate.ports import RemoteNodes
from quorate.remote.command import Command, Node, build_node

GZIP, ZIP = b"\x1f\x8b", b"PK\x03\x04"
START_BYTES = 512
# zipfile raises the last two for a changed header: an unknown method, a password, a name that is not UTF-8.
DAMAGE_ERRORS = (EOFError, OSError, zipfile.BadZipFile, zlib.error, RuntimeError, ValueError)
OTHER_FORMS = {  # by the pattern of their first bytes
    rb"age-encryption\.org/|-----BEGIN AGE ": "is encrypted with age: decrypt it first",
    rb"-----BEGIN PGP |\x8c.\x04|\x84.\x03|\x85..\x03": "is encrypted with OpenPGP: decrypt it first",
    rb"Salted__|U2FsdGVkX1": "is encrypted with OpenSSL: decrypt it first",
    rb"\xfd7zXZ": "is compressed with xz: decompress it first",
    rb"BZh[1-9]": "is compressed with bzip2: decompress it first",
    rb"\x04\x22\x4d\x18": "is compressed with lz4: decompress it first",
    rb"\x1f\x8b|PK\x03\x04|\x28\xb5\x2f\xfd": "is compressed twice: decompress it first",
    rb"7z\xbc\xaf|.{257}ustar": "is an archive: extract the snapshot first",
    rb"SQLite format 3": "is a database of SQLite, and not of etcd",
}
OTHER_FILE_ADVICE = advise("page", "restore-from-file", comment="says which files Quorate reads")


@dataclass(frozen=True, slots=True)
class OpenedFile:
    """A file that can be read at any offset."""

    location: FileLocation
    read: ReadAt
    size_bytes: int
    modified_at: float

    def read_chunks(self) -> Iterator[bytes]:
        return takewhile(bool, (self.read(offset, PIECE_BYTES) for offset in count(0, PIECE_BYTES)))


@dataclass(frozen=True)
class SnapshotFiles:
    hosts: RemoteNodes
    directory: Path  # for the encrypted temporary copy of a file that is compressed, or on a node

    @contextmanager
    def open_snapshot(
        self, location: FileLocation, name: str, cluster: Cluster, tick: Heartbeat
    ) -> Iterator[OpenedFile]:
        """Open the decompressed snapshot. BadInput if the file is missing, or has an unknown form."""
        with ExitStack() as stack:
            if location.member:
                node = build_node(name, cluster, cluster.member(location.member, name))
                saved = stack.enter_context(self._download(node, location, tick))
            else:
                saved = stack.enter_context(open_local_file(location))
            if (pieces := decompress_file(saved)) is None:
                refuse_other_form(saved.read(0, START_BYTES), location)
            else:
                with name_damaged_file(location):
                    saved = stack.enter_context(self._copy_snapshot(saved, join_blobs(pieces), tick))
            yield saved

    @contextmanager
    def _download(self, node: Node, location: FileLocation, tick: Heartbeat) -> Iterator[OpenedFile]:
        size_bytes, modified_at = self._read_size_and_time(node, location)
        chunks = self.hosts.read(node, Command(("cat", "--", location.path), prints_much=True, is_secret=True))
        with open_file_copy(chunks, size_bytes, self.directory, tick) as copy:
            yield OpenedFile(location, copy.read, copy.size_bytes, modified_at)

    def _read_size_and_time(self, node: Node, location: FileLocation) -> tuple[int, int]:
        script = 'if [ -f "$0" ]; then stat -L -c "%s %Y" -- "$0"; fi'
        printed = b"".join(self.hosts.read(node, Command(("sh", "-c", script, location.path))))
        if not printed:
            comment = f"without a quorum, it lists the snapshots on {location.member}"
            listing = advise("inspect", node.cluster, comment=comment)
            raise BadInput(f"{location} does not exist, or is not a file", next=listing)
        if not (found := re.fullmatch(rb"([0-9]+) (-?[0-9]+)\s*", printed)):
            raise CommandFailed(f"{location} cannot be read: stat has printed {printed[:80]!r}")
        return int(found[1]), int(found[2])

    @contextmanager
    def _copy_snapshot(self, saved: OpenedFile, pieces: Iterator[bytes], tick: Heartbeat) -> Iterator[OpenedFile]:
        if not (first := next(pieces, b"")):
            raise Corrupt("it is cut short, or an empty file was compressed")
        refuse_other_form(first, saved.location)
        size_bytes = read_meta_page(first).db_bytes + TRAILER_BYTES
        with open_file_copy(chain((first,), pieces), size_bytes, self.directory, tick) as copy:
            yield OpenedFile(saved.location, copy.read, copy.size_bytes, saved.modified_at)


@contextmanager
def open_local_file(location: FileLocation) -> Iterator[OpenedFile]:
    def read(offset: int, size_bytes: int) -> bytes:
        with map_read_errors(location):
            return os.pread(file.fileno(), size_bytes, offset)

    with map_read_errors(location):
        if not stat.S_ISREG((found := Path(location.path).stat()).st_mode):
            raise BadInput(f"{location} is not a file")
        file = Path(location.path).open("rb")  # noqa: SIM115 - errors of the caller stay unmapped
    with file:
        yield OpenedFile(location, read, found.st_size, found.st_mtime)


@contextmanager
def map_read_errors(location: FileLocation) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        raise BadInput(f"{location} does not exist") from error
    except OSError as error:
        raise BadInput(f"{location} cannot be read: {error.strerror or error}") from error


@contextmanager
def name_damaged_file(location: FileLocation) -> Iterator[None]:
    try:
        yield
    except Corrupt as error:
        raise Corrupt(f"{location}: {error}; nothing was changed", next=OTHER_FILE_ADVICE) from error


def check_snapshot_file(opened: OpenedFile, tick: Heartbeat) -> SnapshotFile:
    """Check the checksum and the pages, and read what the snapshot tells. Corrupt names the defect."""
    examination, pages = SnapshotCheck(), PageCheck()
    with name_damaged_file(opened.location):
        require_whole_length(opened)
        for piece in opened.read_chunks():
            examination.feed(piece)
            pages.feed(piece)
            tick(f"{examination.size_bytes} bytes read")
        facts = examination.facts()
        pages.end(examination.usage)
        origin = read_snapshot_origin(opened.read)
    return SnapshotFile(
        location=opened.location,
        size_bytes=facts.size_bytes,
        sha256=facts.sha256,
        db_sha256=facts.db_sha256,
        revision=facts.revision,
        version=origin.version,
        members=origin.members,
        auth=origin.auth,
        modified_at=opened.modified_at,
    )


def require_whole_length(opened: OpenedFile) -> None:
    """Name the usual causes of a wrong length: a full disk, a broken transfer, or a copy of a member's database."""
    if not opened.size_bytes:
        return
    meta = read_meta_page(opened.read(0, PIECE_BYTES))
    if opened.size_bytes < meta.db_bytes:
        whole_bytes = meta.db_bytes + TRAILER_BYTES
        raise Corrupt(f"it is cut short: it has {opened.size_bytes} bytes, but its meta page says {whole_bytes}")
    if not opened.size_bytes % meta.page_bytes:
        raise Corrupt("it has no checksum at its end, like a copy of member/snap/db, so it cannot be verified")


def refuse_other_form(start: bytes, location: FileLocation) -> None:
    """Raise BadInput for a file that may be whole, in a form that Quorate does not read."""
    for pattern, description in OTHER_FORMS.items():
        if re.match(pattern, start, re.DOTALL):
            raise BadInput(f"{location} {description}; nothing was changed", next=OTHER_FILE_ADVICE)


def decompress_file(saved: OpenedFile) -> Iterator[bytes] | None:
    """Decompress zstd, gzip, or zip as K3s writes it; None if the file is none of these."""
    start = saved.read(0, len(ZIP))
    if start == zstandard.FRAME_HEADER:
        return decompress_zstd(saved.read_chunks(), "it")
    return read_archive(saved, is_zip=start == ZIP) if start == ZIP or start.startswith(GZIP) else None


def read_archive(saved: OpenedFile, *, is_zip: bool) -> Iterator[bytes]:
    file = IndexReader(SeekableReader(saved), PIECE_BYTES)
    try:
        with open_zipped_snapshot(file, saved.location) if is_zip else gzip.GzipFile(fileobj=file) as snapshot:
            yield from iter(partial(snapshot.read, PIECE_BYTES), b"")
    except DAMAGE_ERRORS as error:
        cause = "its end is missing or damaged" if is_zip and not zipfile.is_zipfile(file) else error
        raise Corrupt(f"it cannot be decompressed: {cause}") from error


def open_zipped_snapshot(file: IndexReader, location: FileLocation) -> IO[bytes]:
    """Open the only file in the archive. Folders do not count, nor what macOS adds."""
    whole = open_zip(file)
    names = [each for each in whole.namelist() if not (each.endswith("/") or each.startswith("__MACOSX/"))]
    if len(names) != 1:
        raise BadInput(f"{location} contains {len(names)} files, expected one snapshot", next=OTHER_FILE_ADVICE)
    return whole.open(names[0])


class SeekableReader(io.RawIOBase):
    """An opened file in the form that the libraries for zip and gzip need."""

    def __init__(self, opened: OpenedFile) -> None:
        self._opened, self._offset = opened, 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        offset += {os.SEEK_SET: 0, os.SEEK_CUR: self._offset, os.SEEK_END: self._opened.size_bytes}[whence]
        if offset < 0:
            raise OSError("it refers to a place before its beginning")
        self._offset = offset
        return offset

    def readinto(self, buffer: Any) -> int:
        data = self._opened.read(self._offset, len(buffer)) if self._offset < self._opened.size_bytes else b""
        buffer[: len(data)] = data
        self._offset += len(data)
        return len(data)
