"""Temporary files for snapshots. They can seek, they have no name, and their keys exist only in memory.

They are encrypted with AES-GCM in blocks, which also notices a disk that returns other bytes. Such a fault would
otherwise get a valid sha256 in the result of a fold.
"""

import errno
import os
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from hashlib import sha256
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from activities.durable_files import make_private_directory
from activities.streams.pipeline import prefetch_chunks
from quorate.common.advice import Advice
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, Failed, NoSpace
from quorate.common.quantities import format_size
from quorate.etcd.database.bbolt import read_meta_page
from quorate.etcd.database.snapshot_check import PIECE_BYTES, TRAILER_BYTES, join_blobs

BLOCK_BYTES = 16 << 10  # each block is encrypted by itself; the pieces of `join_blobs` are whole blocks
TAG_BYTES, NONCE_BYTES = 16, 12
STORED_BLOCK_BYTES = BLOCK_BYTES + TAG_BYTES
PREFETCHED_PIECES = 4
CACHE_BYTES_MAX = 8 << 30  # a new backup begins when the log outgrows the database, for which etcd advises 8 GiB
RESERVE_BYTES = 256 << 20  # the audit trail and the embedded Temporal server may write to the same disk


def check_fold_room(directory: Path, backup_size_bytes: int) -> None:
    """Raise NoSpace unless the directory has room for a backup of this size, uncompressed. It need not exist yet."""
    existing = next(each for each in (directory, *directory.parents) if os.path.exists(each))  # noqa: PTH110
    free_bytes = shutil.disk_usage(existing).free
    needed_bytes = backup_size_bytes + (backup_size_bytes // BLOCK_BYTES + 1) * TAG_BYTES
    if free_bytes < needed_bytes + RESERVE_BYTES:
        raise NoSpace(
            f"only {format_size(free_bytes)} are free in {directory}: Quorate needs {format_size(needed_bytes)} for "
            f"a temporary copy of the snapshot, and must leave {format_size(RESERVE_BYTES)} free",
            next=_advise_freeing_space(existing),
        )


class EncryptedFile:
    """A file that is written once from start to end, and then read at any offset, also by several threads."""

    def __init__(self, descriptor: int, directory: Path) -> None:
        self._descriptor = descriptor
        self._directory = directory
        self._cipher = AESGCM(AESGCM.generate_key(256))
        self._size_bytes = 0
        self._last_block = (-1, b"")

    @property
    def size_bytes(self) -> int:
        return self._size_bytes

    def append(self, piece: bytes | memoryview) -> None:
        """Append a piece. Each piece but the last has whole blocks."""
        view, first = memoryview(piece), self._size_bytes // BLOCK_BYTES
        stored = memoryview(
            b"".join(
                self._cipher.encrypt(number.to_bytes(NONCE_BYTES), view[at : at + BLOCK_BYTES], None)
                for number, at in enumerate(range(0, len(piece), BLOCK_BYTES), first)
            )
        )
        with _map_disk_errors(self._directory):
            while stored:
                stored = stored[os.write(self._descriptor, stored) :]
        self._size_bytes += len(piece)

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Read at an offset; fewer bytes are returned at the end of the file."""
        if offset >= self._size_bytes or not size_bytes:
            return b""
        first, start = divmod(offset, BLOCK_BYTES)
        kept_number, kept = self._last_block
        if first == kept_number and start + size_bytes <= BLOCK_BYTES:
            return kept[start : start + size_bytes]
        last, last_at = divmod(min(offset + size_bytes, self._size_bytes) - 1, BLOCK_BYTES)
        blocks = (
            [kept, *self._read_blocks(first + 1, last)] if first == kept_number else self._read_blocks(first, last)
        )
        self._last_block = (last, blocks[-1])
        blocks[-1] = blocks[-1][: last_at + 1]
        blocks[0] = blocks[0][start:]
        return b"".join(blocks)

    def close(self) -> None:
        """Refuse further reads: the number of the descriptor may soon belong to another file."""
        self._descriptor = -1

    def _read_blocks(self, first: int, last: int) -> list[bytes]:
        """Read with one system call, because each one passes the interpreter to another thread."""
        stored_bytes = (last + 1 - first) * STORED_BLOCK_BYTES
        try:
            stored = memoryview(os.pread(self._descriptor, stored_bytes, first * STORED_BLOCK_BYTES))
            return [
                self._cipher.decrypt(number.to_bytes(NONCE_BYTES), stored[at : at + STORED_BLOCK_BYTES], None)
                for number, at in enumerate(range(0, stored_bytes, STORED_BLOCK_BYTES), first)
            ]
        except (OSError, InvalidTag) as error:
            # This is not Corrupt, because the backup in the store may well be intact.
            reason = error.strerror if isinstance(error, OSError) else "the disk returned other bytes"
            raise Failed(f"cannot read a temporary file in {self._directory}: {reason}") from error


class FileValueCache:
    """The values of the log in an encrypted file, up to `room_bytes`."""

    def __init__(self, file: EncryptedFile, room_bytes: int) -> None:
        self._file = file
        self._room_bytes = room_bytes
        self._unwritten = [b"\0"]  # no value has the offset 0
        self._size_bytes, self._written_bytes = 1, 0

    def keep_value(self, value: bytes) -> int:
        offset = self._size_bytes
        if offset + len(value) > self._room_bytes:
            self._room_bytes = 0
            return 0
        if value:
            self._unwritten.append(value)
            self._size_bytes += len(value)
        if self._size_bytes - self._written_bytes >= PIECE_BYTES:
            data = b"".join(self._unwritten)
            whole_bytes = len(data) - len(data) % BLOCK_BYTES
            self._file.append(memoryview(data)[:whole_bytes])
            self._unwritten = [data[whole_bytes:]]
            self._written_bytes += whole_bytes
        return offset

    def finish(self) -> None:
        self._file.append(b"".join(self._unwritten))
        self._unwritten, self._room_bytes = [], 0

    def read(self, offset: int, size_bytes: int) -> bytes:
        return self._file.read(offset, size_bytes)


@contextmanager
def open_backup_copy(backup: Iterable[bytes], directory: Path, tick: Heartbeat) -> Iterator[EncryptedFile]:
    """Copy a snapshot into an encrypted file. The room is tested first, and the snapshot's sha256 at the end."""
    with open_encrypted_file(directory) as copy:
        with prefetch_chunks(join_blobs(backup), PREFETCHED_PIECES, tick) as pieces:
            _copy_snapshot(pieces, copy, directory)
        yield copy


@contextmanager
def open_database_copy(database: Iterable[bytes], directory: Path, tick: Heartbeat) -> Iterator[EncryptedFile]:
    """Copy a snapshot or a member's database file into an encrypted file. It need not end in a sha256."""
    with open_encrypted_file(directory) as copy:
        with prefetch_chunks(join_blobs(database), PREFETCHED_PIECES, tick) as pieces:
            for number, piece in enumerate(pieces):
                if not number:
                    check_fold_room(directory, read_meta_page(piece).db_bytes)
                copy.append(piece)
        yield copy


@contextmanager
def open_file_copy(
    chunks: Iterable[bytes], size_bytes: int, directory: Path, tick: Heartbeat
) -> Iterator[EncryptedFile]:
    """Copy any file into an encrypted one. Corrupt if it is longer than `size_bytes`, for which there is room."""
    check_fold_room(directory, size_bytes)
    with open_encrypted_file(directory) as copy:
        for piece in join_blobs(chunks):
            copy.append(piece)
            tick(f"{copy.size_bytes} bytes read")
            if copy.size_bytes > size_bytes + PIECE_BYTES:
                raise Corrupt(f"it is longer than the {size_bytes} bytes that it should have")
        yield copy


@contextmanager
def open_value_cache(directory: Path, limit_bytes: int = CACHE_BYTES_MAX) -> Iterator[FileValueCache]:
    """Open a cache that takes at most half of the room that the disk can spare. It may have no room at all."""
    with open_encrypted_file(directory) as file:
        yield FileValueCache(file, min(limit_bytes, (shutil.disk_usage(directory).free - RESERVE_BYTES) // 2))


@contextmanager
def open_encrypted_file(directory: Path) -> Iterator[EncryptedFile]:
    with _map_disk_errors(directory):
        make_private_directory(directory)
        file = tempfile.TemporaryFile(dir=directory, buffering=0)  # noqa: SIM115 - errors of the caller stay unmapped
    with file, closing(EncryptedFile(file.fileno(), directory)) as encrypted:
        yield encrypted


def _copy_snapshot(pieces: Iterable[bytes], copy: EncryptedFile, directory: Path) -> None:
    digest, db_bytes, copied_bytes = sha256(), 0, 0
    for piece in pieces:
        if not copied_bytes:
            db_bytes = read_meta_page(piece).db_bytes
            check_fold_room(directory, db_bytes + TRAILER_BYTES)
        digest.update(memoryview(piece)[: max(0, db_bytes - copied_bytes)])
        copied_bytes += len(piece)
        if copied_bytes > db_bytes + TRAILER_BYTES:
            break
        copy.append(piece)
    if not copied_bytes:
        raise Corrupt("the snapshot is empty")
    if copied_bytes != db_bytes + TRAILER_BYTES:
        raise Corrupt(f"the snapshot is not a database of {db_bytes} bytes and a sha256, as its meta page says")
    if copy.read(db_bytes, TRAILER_BYTES) != digest.digest():
        raise Corrupt(f"the sha256 of the snapshot's {db_bytes} bytes differs from its trailer")


@contextmanager
def _map_disk_errors(directory: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        message = f"cannot write a temporary file in {directory}: {error.strerror}"
        if error.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}:
            raise NoSpace(message, next=_advise_freeing_space(directory)) from error
        raise Failed(message) from error


def _advise_freeing_space(directory: Path) -> Advice:
    return Advice("df -h", (str(directory),), "free space there, and try again")
