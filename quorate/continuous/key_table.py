"""The live keys of a database, each with an entry, in little memory.

A dictionary takes 330 bytes for a key of Kubernetes, which is too much for millions of them. Here the keys and their
entries are compressed, and a key is found by its digest.
"""

import marshal
import struct
import zlib
from collections import defaultdict
from collections.abc import Iterator
from hashlib import blake2b
from itertools import compress

BLOCK_ROWS = 1024
DIGEST_BYTES, SHELF_BYTES = 14, 2  # the first bytes of a digest choose the shelf, and the others are in the slot
SLOT = struct.Struct(">12sQQQ")  # the rest of the digest, the create revision, the version, and the row

KeyRow = tuple[bytes, bytes]  # a key and its entry


class KeyRows:
    """Rows in the order in which they were added. They can only be read in that order."""

    def __init__(self) -> None:
        self._blocks: list[bytes] = []
        self._open: list[KeyRow] = []
        self._is_live = bytearray()

    def __len__(self) -> int:
        return self._is_live.count(1)

    def __iter__(self) -> Iterator[KeyRow]:
        for number, block in enumerate(self._blocks):
            if block:
                rows = marshal.loads(zlib.decompress(block))  # noqa: S302 - written by `add_row`
                yield from compress(rows, self._is_live[number * BLOCK_ROWS : (number + 1) * BLOCK_ROWS])
        yield from compress(self._open, self._is_live[len(self._blocks) * BLOCK_ROWS :])

    def add_row(self, row: KeyRow) -> int:
        """Return the number of the row."""
        self._open.append(row)
        self._is_live.append(1)
        if len(self._open) == BLOCK_ROWS:
            self._blocks.append(zlib.compress(marshal.dumps(self._open, 2), 1))
            self._open = []
        return len(self._is_live) - 1

    def remove_row(self, row: int) -> None:
        """Free a block with its last row, so that a long history of a few keys takes no memory."""
        self._is_live[row], block = 0, row // BLOCK_ROWS
        if block < len(self._blocks) and self._is_live.find(1, block * BLOCK_ROWS, (block + 1) * BLOCK_ROWS) < 0:
            self._blocks[block] = b""


class KeyTable:
    """`rows` has each key once, in the order of the last puts. It stays valid without the table."""

    def __init__(self) -> None:
        self.rows = KeyRows()
        self._shelves: defaultdict[bytes, bytearray] = defaultdict(bytearray)

    def __contains__(self, key: bytes) -> bool:
        shelf, digest = self._find_shelf(key)
        return digest in shelf

    def put_key(self, key: bytes, entry: bytes, create_revision: int, version: int) -> None:
        shelf, digest = self._find_shelf(key)
        if (at := shelf.find(digest)) >= 0:
            self._remove_slot(shelf, at)
        shelf += SLOT.pack(digest, create_revision, version, self.rows.add_row((key, entry)))

    def pop_key(self, key: bytes) -> tuple[int, int] | None:
        """Remove the key. Return its create revision and its version, if it was there."""
        shelf, digest = self._find_shelf(key)
        return self._remove_slot(shelf, at) if (at := shelf.find(digest)) >= 0 else None

    def _find_shelf(self, key: bytes) -> tuple[bytearray, bytes]:
        digest = blake2b(key, digest_size=DIGEST_BYTES).digest()
        return self._shelves[digest[:SHELF_BYTES]], digest[SHELF_BYTES:]

    def _remove_slot(self, shelf: bytearray, at: int) -> tuple[int, int]:
        _, create_revision, version, row = SLOT.unpack_from(shelf, at)
        del shelf[at : at + SLOT.size]
        self.rows.remove_row(row)
        return create_revision, version
