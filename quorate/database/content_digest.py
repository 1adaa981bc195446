"""A digest of the content of etcd's database that does not depend on the layout of its pages.

The content digest is the sum, modulo 2^256, of `sha256(length ‖ key ‖ value)` over every record of etcd's bucket
`key`. Key and value are the bytes of the record: a revision (17 bytes, 18 on a tombstone), and a `mvccpb.KeyValue`.
The length is that of the key, in 8 bytes, big-endian. The sum is written as 64 hexadecimal digits.

Which pages are in use is known only at the end of a stream, so a backup computes the digest while it is read back.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256

from quorate.database.bbolt import (
    ELEMENT_BYTES,
    HEADER_BYTES,
    LEAF_ELEMENT,
    ORDER_ERROR,
    OUTSIDE_ERROR,
    read_element_table,
)
from quorate.errors import Corrupt

DIGEST_MODULUS = 1 << 256
PREFIXES_MAX = 40  # number of prefixes that are listed
COUNTED_MAX = 1000  # number of prefixes that are counted separately
OTHER_PREFIXES = "…"
LARGE_BYTES = 2048  # from this size on hashlib lets other threads run, and copying costs more than a second call
KEY_TAG = 0x0A  # a KeyValue starts with its key: this tag, then the length as a varint
KEY_DIRECTORIES = re.compile(rb".[^/]*(?:/[^/]*)?(?=/)", re.DOTALL)  # the first directory may begin with a slash


@dataclass(frozen=True, slots=True)
class DatabaseContent:
    """The content digest, the number of records, and their number by prefix of the key."""

    digest: str
    records: int
    prefixes: dict[str, int]


def get_key_prefix(key: str) -> str:
    """Return the first two directories of a key, such as `/registry/pods`, or its only one, or ""."""
    first = key.find("/", 1)
    second = key.find("/", first + 1)
    return key[: second if second > 0 else first] if first > 0 else ""


def read_key_prefix(data: bytes, value: int, stop: int) -> bytes:
    """Return the same prefix for the KeyValue at this offset; b"" if there is no valid one."""
    if stop - value < 3 or data[value] != KEY_TAG:
        return b""
    key, length, bits = value + 2, data[value + 1], 7
    while length >> bits and key < stop:
        length, bits, key = length - (1 << bits) + (data[key] << bits), bits + 7, key + 1
    found = KEY_DIRECTORIES.match(data, key, min(key + length, stop))
    return found[0] if found else b""


def select_largest_prefixes(counts: Mapping[str, int]) -> tuple[str, ...]:
    """Select the prefixes with the most records, sorted by name; the others are reported as one."""
    by_count = sorted(counts, key=lambda prefix: (-counts[prefix], prefix))
    return tuple(sorted(by_count[:PREFIXES_MAX]))


class ContentTally:
    """Adds up the digest and the counts of records, one leaf page at a time."""

    def __init__(self) -> None:
        self._sum = self._records = 0
        self._prefixes: dict[bytes, int] = {}

    def add(self, data: bytes, page: int, count: int, end: int) -> None:
        """Add the records of the leaf page at this offset.

        Raise Corrupt if one points outside the page or the keys are out of order. The single loop is kept short
        because it runs for every record of a database.
        """
        at, before, prefixes = page + HEADER_BYTES, b"", self._prefixes
        for _, position, key_bytes, value_bytes in LEAF_ELEMENT.iter_unpack(
            read_element_table(data, page, count, end)
        ):
            start = at + position
            value, stop = start + key_bytes, start + key_bytes + value_bytes
            if stop > end:
                raise Corrupt(OUTSIDE_ERROR)
            at += ELEMENT_BYTES
            key = data[start:value]
            if key <= before:
                raise Corrupt(ORDER_ERROR)
            before = key
            length = key_bytes.to_bytes(8, "big")
            if value_bytes < LARGE_BYTES:
                digest = sha256(length + data[start:stop])
            else:
                digest = sha256(length)
                digest.update(memoryview(data)[start:stop])
            self._sum += int.from_bytes(digest.digest(), "big")
            if (prefix := read_key_prefix(data, value, stop)) in prefixes:
                prefixes[prefix] += 1
            else:
                self._first_of(prefix)
        self._records += count

    def content(self) -> DatabaseContent:
        counts = {prefix.decode(errors="backslashreplace"): count for prefix, count in self._prefixes.items()}
        largest = {prefix: counts[prefix] for prefix in select_largest_prefixes(counts)}
        rest = self._records - sum(largest.values())
        return DatabaseContent(
            f"{self._sum % DIGEST_MODULUS:064x}", self._records, largest | ({OTHER_PREFIXES: rest} if rest else {})
        )

    def _first_of(self, prefix: bytes) -> None:
        """Count the first record of a prefix. Beyond COUNTED_MAX prefixes are counted together, to limit memory."""
        if len(self._prefixes) < COUNTED_MAX:
            self._prefixes[prefix] = 1
