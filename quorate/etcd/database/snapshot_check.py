"""Check a snapshot while it is streamed: whether it is complete and undamaged, and its revision."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import MetaPage, read_meta_page
from quorate.etcd.database.page_reader import PageReader, PageUsage

TRAILER_BYTES = 32
SECTOR_BYTES = 512  # etcd tests for the trailer by the remainder: pages are multiples of 512 bytes, so it is 32
PIECE_BYTES = 1 << 21  # a multiple of every page size; passing a piece to a thread costs the same for any size


@dataclass(frozen=True, slots=True)
class SnapshotProperties:
    """Properties read from the bytes; `sha256` and `size_bytes` include etcd's trailer.

    A `revision` of 0 means that it is lower than the floor that the check was given.
    """

    size_bytes: int
    sha256: str
    db_sha256: str
    revision: int


def join_blobs(blobs: Iterable[bytes], size: int = PIECE_BYTES) -> Iterator[bytes]:
    """Join etcd's blobs of 32 KiB: hashing and compression let other threads run only on larger pieces."""
    held: list[bytes | memoryview] = []
    length = 0
    for blob in blobs:
        held.append(blob)
        length += len(blob)
        while length >= size:
            length -= size
            if length:  # the last blob is cut before the join, so that no byte is copied twice
                last = memoryview(held.pop())
                piece, held = b"".join((*held, last[:-length])), [last[-length:]]
            else:
                piece, held = b"".join(held), []
            yield piece
    if length:
        yield b"".join(held)


class SnapshotCheck:
    """Checks pieces from `join_blobs`; raises Corrupt as soon as they cannot be a snapshot."""

    def __init__(self, floor: int = 0) -> None:
        self.size_bytes = 0
        self._floor = floor
        self._hash = hashlib.sha256()
        self._tail = b""
        self._meta: MetaPage | None = None
        self._pages: PageReader | None = None

    def feed(self, piece: bytes) -> None:
        if self._pages is None or self._meta is None:
            self._meta = read_meta_page(piece)
            self._pages = PageReader(self._meta, self._floor)
        self._pages.feed(piece)
        self.size_bytes += len(piece)
        self._hash_all_but_the_trailer(piece)

    def compute_trailer(self) -> bytes:
        """Return the sha256 of all that was fed, so that the writer of a database need not hash it too."""
        digest = self._hash.copy()
        digest.update(self._tail)
        return digest.digest()

    def facts(self) -> SnapshotProperties:
        """Return the properties.

        Raise Corrupt unless the last 32 bytes are the sha256 of all others and the database ends before them.
        """
        if self._pages is None or self._meta is None:
            raise Corrupt("the snapshot is empty")
        if self.size_bytes % SECTOR_BYTES != TRAILER_BYTES:
            raise Corrupt(
                f"the snapshot has {self.size_bytes} bytes, which cannot be a database followed by a sha256 of 32 "
                "bytes"
            )
        if self.size_bytes - TRAILER_BYTES != self._meta.db_bytes:
            raise Corrupt(
                f"the snapshot contains {self.size_bytes - TRAILER_BYTES} bytes of database, but its meta page "
                f"says {self._meta.db_bytes}"
            )
        if self._hash.digest() != self._tail:
            raise Corrupt(
                f"the sha256 of the snapshot's {self._meta.db_bytes} bytes is {self._hash.hexdigest()}, but its "
                f"trailer says {self._tail.hex()}"
            )
        whole = self._hash.copy()
        whole.update(self._tail)
        return SnapshotProperties(self.size_bytes, whole.hexdigest(), self._tail.hex(), self.usage.revision)

    @cached_property
    def usage(self) -> PageUsage:
        """How the pages are used. Read it after `facts`."""
        assert self._pages, "asked before the first byte"
        return self._pages.end()

    def _hash_all_but_the_trailer(self, piece: bytes) -> None:
        """Hash everything but the trailer. The last 32 bytes are held back, because any piece may be the last."""
        if len(piece) < TRAILER_BYTES:
            piece, self._tail = self._tail + piece, b""
        self._hash.update(self._tail)
        self._hash.update(memoryview(piece)[:-TRAILER_BYTES])
        self._tail = piece[-TRAILER_BYTES:]
