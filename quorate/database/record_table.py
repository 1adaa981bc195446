"""Note a few numbers for each record of a streamed database, and select those of the pages in use at the end."""

import struct
from array import array
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterator
from hashlib import sha256

from google_crc32c import extend as extend_crc

from quorate.database.bbolt import (
    BUCKET_FLAG,
    BUCKET_HEADER,
    ELEMENT_BYTES,
    HEADER_BYTES,
    LEAF_ELEMENT,
    ORDER_ERROR,
    OUTSIDE_ERROR,
    PAGE_HEADER,
    read_element_table,
)
from quorate.database.content_digest import (
    DIGEST_MODULUS,
    KEY_DIRECTORIES,
    UNLISTED_PREFIXES,
    DatabaseContent,
    build_database_content,
)
from quorate.database.live_keys import (
    CRC_MASK,
    CREATED,
    LEASED,
    NO_KEY,
    NOT_UNDERSTOOD,
    TOMBSTONE,
    KeyCounts,
    RecordRow,
    count_live_keys,
    is_kubernetes_prefix,
)
from quorate.database.page_reader import PAGE_OTHER, PAGE_RECORDS, PageUsage
from quorate.database.records import RECORD_NAME, encode_record_name, read_key_traits, read_leading_key
from quorate.errors import Corrupt

ROW = struct.Struct("<qQIIHB")  # a RecordRow
ROWS_MAX = 10_000_000  # with those of free pages; they take 270 MB
PREFIXES_NUMBERED_MAX = 1 << 16
# A leaf: its page, the use that selects it, its records, its first row, its last name, and the sum of its digests.
LEAF = struct.Struct("<IBHQ17s32s")
LEAVES_AT_ONCE = 1000
OVERLAP_ERROR = "its elements overlap"


class RecordTable:
    """The records of all leaves. A leaf of another bucket looks the same, and is dropped like a free one."""

    def __init__(self) -> None:
        self._leaves, self._rows = bytearray(), bytearray()
        self._record_prefixes = array("H")
        self._prefixes = {prefix.encode(): number for number, prefix in enumerate(UNLISTED_PREFIXES)}

    def add_leaf(self, number: int, data: bytes, page: int, count: int, end: int, use: int = PAGE_RECORDS) -> None:
        """Add the leaf at this offset. Raise Corrupt if a record is outside of it, or the keys are out of order.

        The loop runs for every record of a database, so it calls few functions.
        """
        at = stop = page + HEADER_BYTES
        total, before, rows, prefixes = 0, b"", bytearray(), []
        for flags, position, name_bytes, value_bytes in LEAF_ELEMENT.iter_unpack(
            read_element_table(data, page, count, end)
        ):
            start, last_stop = at + position, stop
            value, stop = start + name_bytes, start + name_bytes + value_bytes
            if stop > end:
                raise Corrupt(OUTSIDE_ERROR)
            if start < last_stop:
                raise Corrupt(OVERLAP_ERROR)
            at += ELEMENT_BYTES
            name, record = data[start:value], data[value:stop]
            if name <= before:
                raise Corrupt(ORDER_ERROR)
            before = name
            if flags & BUCKET_FLAG and name == b"key" and value_bytes > BUCKET_HEADER.size and use == PAGE_RECORDS:
                self._add_inline_bucket(number, record)
            digest = sha256(name_bytes.to_bytes(8, "big") + name)
            digest.update(record)
            total += int.from_bytes(digest.digest(), "big")
            try:
                key, is_created, is_leased = read_key_traits(record)
                kind = TOMBSTONE if name_bytes > RECORD_NAME.size else is_created * CREATED | is_leased * LEASED
            except Corrupt:
                key, kind = read_leading_key(record), NOT_UNDERSTOOD if record else NO_KEY
            directory = found[0] if (found := KEY_DIRECTORIES.match(key)) else b""
            prefix = self._prefixes.get(directory) or self._number_prefix(directory)
            prefixes.append(prefix)
            crc = extend_crc(extend_crc(CRC_MASK, name), record)
            rows += ROW.pack(hash(key), int.from_bytes(name[:8], "big"), stop - start, crc, prefix, kind)
        first_row = len(self._record_prefixes)
        self._leaves += LEAF.pack(number, use, count, first_row, before, (total % DIGEST_MODULUS).to_bytes(32, "big"))
        self._record_prefixes.extend(prefixes)
        if first_row + count <= ROWS_MAX:
            self._rows += rows

    def sum_content(self, uses: bytes) -> DatabaseContent:
        """Add up the records of the pages in use."""
        total, prefixes = 0, array("H")
        for number, use, count, first_row, _, digest in LEAF.iter_unpack(self._leaves):
            if uses[number] == use:
                total += int.from_bytes(digest, "big")
                prefixes += self._record_prefixes[first_row : first_row + count]
        names = list(self._prefixes)
        return build_database_content(total, {names[number]: count for number, count in Counter(prefixes).items()})

    def count_keys(self, usage: PageUsage) -> KeyCounts | str:
        """Count and hash the keys at the last revision, or say why that is not possible."""
        read_rows = self.sort_rows(usage)
        if isinstance(read_rows, str):
            return read_rows
        return count_live_keys(read_rows, usage.compaction, list(self._prefixes))

    def sort_rows(self, usage: PageUsage) -> Callable[[int], Iterator[RecordRow]] | str:
        """Return a reader of the rows in use, as `count_live_keys` takes it, or say why there is none."""
        if (records := len(self._record_prefixes)) > ROWS_MAX:
            return f"the file has {records} records with those on free pages, and the limit is {ROWS_MAX}"
        # A number sorts like the name, and takes less memory than a tuple.
        leaves = sorted(
            int.from_bytes(name, "big") << 48 | first_row << 16 | count
            for number, use, count, first_row, name, _ in LEAF.iter_unpack(self._leaves)
            if usage.uses[number] == use
        )

        def read_rows(after: int) -> Iterator[RecordRow]:
            rows, first = (
                memoryview(self._rows),
                bisect(leaves, int.from_bytes(encode_record_name(after + 1), "big") << 48),
            )
            for batch in range(first, len(leaves), LEAVES_AT_ONCE):
                spans = [(each >> 16 & 0xFFFFFFFF, each & 0xFFFF) for each in leaves[batch : batch + LEAVES_AT_ONCE]]
                yield from ROW.iter_unpack(b"".join([rows[ROW.size * at : ROW.size * (at + n)] for at, n in spans]))

        return read_rows

    def _add_inline_bucket(self, number: int, bucket: bytes) -> None:
        """Add the records of a bucket `key` that is small enough to be stored inside the page of all buckets."""
        if len(bucket) < BUCKET_HEADER.size + HEADER_BYTES:
            raise Corrupt(OUTSIDE_ERROR)
        count = PAGE_HEADER.unpack_from(bucket, BUCKET_HEADER.size)[2]
        self.add_leaf(number, bucket, BUCKET_HEADER.size, count, len(bucket), PAGE_OTHER)

    def _number_prefix(self, directory: bytes) -> int:
        if len(self._prefixes) < PREFIXES_NUMBERED_MAX:
            return self._prefixes.setdefault(directory, len(self._prefixes))
        return int(is_kubernetes_prefix(directory))
