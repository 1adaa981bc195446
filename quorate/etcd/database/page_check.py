"""Check every page of a database while it is streamed, and count and hash the keys in them."""

import struct
from array import array
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import compress, count

from google_crc32c import extend as extend_crc

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import (
    BRANCH_PAGE,
    BUCKET_FLAG,
    BUCKET_HEADER,
    DIGEST_MODULUS,
    ELEMENT_BYTES,
    FREELIST_PAGE,
    HEADER_BYTES,
    KEY_DIRECTORIES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_PAGES,
    ORDER_ERROR,
    OTHER_PREFIXES,
    OUTSIDE_ERROR,
    PAGE_HEADER,
    RUN_BYTES_MAX,
    UNLISTED_PREFIXES,
    DatabaseContent,
    MetaPage,
    build_database_content,
    decode_prefix,
    is_page_torn,
    read_element_table,
    read_meta_page,
    read_page_keys,
    select_largest_prefixes,
)
from quorate.etcd.database.page_reader import PAGE_ABOVE, PAGE_OTHER, PAGE_RECORDS, Compaction, PageUsage
from quorate.etcd.database.records import RECORD_NAME, encode_record_name, read_key_traits, read_leading_key
from quorate.kubernetes.kinds import REGISTRY_PREFIX

# Find damaged pages.
#
# Which pages are in use is known only at the end of the stream. So every page that has a header is checked, and the
# results of the free ones are dropped at the end. A damaged page that is in use means a damaged database. A free page
# may contain anything, even half of what a later transaction wrote while the file was sent: it is only counted.


@dataclass(frozen=True, slots=True)
class PageCheckResult:
    """Content and page counts. All pages of a long record count as used; torn pages also count as free."""

    content: DatabaseContent
    used: int
    free: int
    torn: int


class PageCheck:
    """Checks pages that are fed in pieces, as to `PageReader`. `records` has the records of all leaves."""

    def __init__(self) -> None:
        self.records = RecordTable()
        self._meta: MetaPage | None = None
        self._fed_bytes = 0
        self._flags, self._runs = array("H"), array("I")  # of each page; a run of 0 pages if it has no header
        self._damage: dict[int, str] = {}
        self._torn: list[int] = []
        self._unfinished: list[tuple[int, int]] = []  # where those pages start and end that need further pieces
        self._held: list[tuple[int, bytes]] = []  # their pieces, each with its offset

    def feed(self, piece: bytes) -> None:
        if (meta := self._meta) is None:
            meta = self._meta = read_meta_page(piece)
        offset, self._fed_bytes = self._fed_bytes, self._fed_bytes + len(piece)
        self._held.append((offset, piece))
        self._finish_pages(meta)
        page_bytes, first = meta.page_bytes, offset // meta.page_bytes
        pages = max(0, min(len(piece) // page_bytes, meta.pages - first))
        self._flags.frombytes(bytes(pages * self._flags.itemsize))
        self._runs.frombytes(bytes(pages * self._runs.itemsize))
        headers = struct.iter_unpack(
            f"{PAGE_HEADER.format}{page_bytes - PAGE_HEADER.size}x", memoryview(piece)[: pages * page_bytes]
        )
        for number, (stated_number, flags, elements, overflow) in enumerate(headers, first):
            if stated_number != number:
                continue
            self._flags[number], self._runs[number] = flags, min(overflow, meta.pages) + 1
            if flags not in {LEAF_PAGE, BRANCH_PAGE}:
                continue
            start = (number - first) * page_bytes
            end = start + (overflow + 1) * page_bytes
            if end <= len(piece):
                if self._check_page(number, flags, elements, piece, start, end):
                    continue
            elif end - start > RUN_BYTES_MAX:
                self._damage[number] = f"it claims the {overflow} pages behind it"
            else:
                self._unfinished.append((offset + start, offset + end))
            if is_page_torn(flags, elements, piece, start, end):
                self._torn.append(number)
        needed = self._unfinished[0][0] if self._unfinished else self._fed_bytes
        self._held = [(at, held) for at, held in self._held if at + len(held) > needed]

    def end(self, usage: PageUsage) -> PageCheckResult:
        """Raise Corrupt at the first damaged page that is in use."""
        meta, uses = self._meta, usage.uses
        if meta is None or len(self._runs) != meta.pages:
            raise Corrupt(f"the database ends inside its page {len(self._runs)}")
        taken = bytearray(uses)
        for number in compress(count(), uses):
            overflow, flags = self._runs[number] - 1, self._flags[number]
            if overflow < 0:
                raise build_damage_error(number, "its header has another page number")
            if overflow:
                if uses.count(0, number + 1, number + 1 + overflow) < overflow:
                    why = f"it claims the {overflow} pages behind it, which are in use elsewhere"
                    raise build_damage_error(number, why)
                taken[number + 1 : number + 1 + overflow] = b"\1" * overflow
            if flags != (BRANCH_PAGE if uses[number] == PAGE_ABOVE else LEAF_PAGE):
                raise build_damage_error(number, f"its flags are {flags:#x}")
            if number in self._damage:
                raise build_damage_error(number, self._damage[number])
        free = taken.count(0, META_PAGES)
        if meta.freelist < meta.pages and self._flags[meta.freelist] == FREELIST_PAGE:  # etcd stores none
            free -= taken.count(0, meta.freelist, meta.freelist + self._runs[meta.freelist])
        torn = sum(not taken[number] for number in self._torn)
        return PageCheckResult(self.records.sum_content(uses), meta.pages - free, free, torn)

    def _finish_pages(self, meta: MetaPage) -> None:
        """Check the pages that the last piece has completed. Only such pages are copied."""
        for start, end in self._unfinished:
            if end <= self._fed_bytes:
                page = b"".join(memoryview(held)[max(0, start - at) : max(0, end - at)] for at, held in self._held)
                _, flags, elements, _ = PAGE_HEADER.unpack_from(page)
                self._check_page(start // meta.page_bytes, flags, elements, page, 0, len(page))
        self._unfinished = [(start, end) for start, end in self._unfinished if end > self._fed_bytes]

    def _check_page(self, number: int, flags: int, elements: int, data: bytes, start: int, end: int) -> bool:
        """Return whether the page is sound."""
        try:
            if flags == LEAF_PAGE:
                self.records.add_leaf(number, data, start, elements, end)
            else:
                read_page_keys(flags, data, start, elements, end)
        except Corrupt as error:
            self._damage[number] = str(error)
            return False
        return True


def build_damage_error(number: int, why: str) -> Corrupt:
    return Corrupt(f"page {number} of the database is in use and damaged: {why}")


# Note a few numbers for each record of a streamed database, and select those of the pages in use at the end.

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
        for number, use, row_count, first_row, _, digest in LEAF.iter_unpack(self._leaves):
            if uses[number] == use:
                total += int.from_bytes(digest, "big")
                prefixes += self._record_prefixes[first_row : first_row + row_count]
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


# Count the keys of a database at its last revision, and compute the hash that a member would answer to HashKV.
#
# That hash is the CRC-32C of the bucket's name and of its records, in the order of their revisions. Of the records up
# to the last compaction, only those of live keys count. Source in etcd: server/storage/mvcc/hash.go.
#
# A stream has the records in another order. But a CRC is linear: the bytes of a record can be replaced by zeros and
# the record's own CRC, which is computed while they pass.

CRC_MASK = 0xFFFFFFFF  # a CRC that is extended from this value does not depend on the length of the data
# What a record is. The record that raises the revision in a restore has no key.
TOMBSTONE, CREATED, LEASED, NO_KEY, NOT_UNDERSTOOD = 1, 2, 4, 8, 16

# A hash of the key with 64 bits, the revision, the size with the name, the CRC, the number of the prefix, the kind.
RecordRow = tuple[int, int, int, int, int, int]


@dataclass(frozen=True, slots=True)
class KeyCounts:
    """`keys` counts all keys and those of Kubernetes. `by_prefix` has the keys, and those of them with a lease."""

    keys: dict[str, int]
    by_prefix: dict[str, tuple[int, int]]
    hash: int


def is_kubernetes_prefix(prefix: bytes) -> bool:
    return (prefix + b"/").startswith(REGISTRY_PREFIX.encode())


def count_live_keys(
    read_rows: Callable[[int], Iterator[RecordRow]], compaction: Compaction, prefixes: Sequence[bytes]
) -> KeyCounts | str:
    """Count and hash the records, or return why that is impossible.

    `read_rows` yields them in the order of their revisions. It may skip those up to the revision that it is given.
    """
    compacted, ended = compaction.begun, compaction.ended
    # A compaction that has ended has left one record of each key, so only later changes take memory.
    get_last_change = {
        key: revision for key, revision, _, _, _, kind in read_rows(ended) if revision > ended and not kind & CREATED
    }.get
    has_live_key = any(
        not kind & TOMBSTONE and get_last_change(key, 0) <= revision for key, revision, _, _, _, kind in read_rows(-1)
    )
    keys, leased, crc = [0] * len(prefixes), [0] * len(prefixes), extend_crc(0, b"key")
    for key, revision, size_bytes, own_crc, prefix, kind in read_rows(-1):
        if kind & NOT_UNDERSTOOD:
            return f"the record of revision {revision} is not understood"
        if not kind & TOMBSTONE and get_last_change(key, 0) <= revision:
            keys[prefix] += not kind & NO_KEY
            if kind & LEASED:
                leased[prefix] += 1
        elif revision <= compacted and (has_live_key or (revision == compacted and kind & TOMBSTONE)):
            continue
        crc = extend_crc(crc, bytes(size_bytes)) ^ own_crc ^ CRC_MASK
    return KeyCounts(
        {
            "": sum(keys),
            REGISTRY_PREFIX: sum(n for prefix, n in zip(prefixes, keys, strict=True) if is_kubernetes_prefix(prefix)),
        },
        merge_small_prefixes(
            {decode_prefix(prefix): (n, m) for prefix, n, m in zip(prefixes, keys, leased, strict=True) if n}
        ),
        crc,
    )


def merge_small_prefixes(counts: dict[str, tuple[int, int]]) -> dict[str, tuple[int, int]]:
    largest = select_largest_prefixes({prefix: keys for prefix, (keys, _) in counts.items()})
    rest = [each for prefix, each in counts.items() if prefix not in largest]
    merged = {OTHER_PREFIXES: (sum(keys for keys, _ in rest), sum(leased for _, leased in rest))} if rest else {}
    return {prefix: counts[prefix] for prefix in largest} | merged
