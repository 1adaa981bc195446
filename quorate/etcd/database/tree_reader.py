"""Read the buckets of a bbolt file in the order of their keys, from a file that can seek.

Every page on the way is checked. A damaged page raises Corrupt, and no page is read twice, so a walk always ends.

A correct sha256 does not replace these checks: a member's disk may have damaged the database before etcd computed
it. bbolt has no checksum for data, so changed bytes inside a key or a value are not noticed.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET_FLAG,
    BUCKET_HEADER,
    ELEMENT_BYTES,
    HEADER_BYTES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_PAGES,
    ORDER_ERROR,
    OUTSIDE_ERROR,
    PAGE_HEADER,
    RUN_BYTES_MAX,
    read_element_table,
    read_meta_page,
)
from quorate.etcd.database.last_revision import LEVELS_MAX, START_BYTES, ReadAt

GAP_ERROR = "its elements do not follow each other"

Element = tuple[bytes, bytes, int]  # key, value, and the offset of the value in the file


@dataclass(frozen=True, slots=True)
class StoredBucket:
    """A bucket of the file. A small one has no root page: its only leaf is `inline`, at `inline_offset`."""

    root: int
    sequence: int = 0
    inline: bytes = b""
    inline_offset: int = 0


class TreeReader:
    """Reads each bucket of a database once."""

    def __init__(self, read: ReadAt) -> None:
        self.meta = read_meta_page(read(0, START_BYTES))
        if not read(self.meta.db_bytes - 1, 1):
            raise Corrupt(f"the database is shorter than the {self.meta.db_bytes} bytes that its meta page says")
        self._read = read
        self._visited = bytearray(self.meta.pages)
        self._last_key = b""

    def read_buckets(self) -> dict[bytes, StoredBucket]:
        """Read all buckets by name."""
        buckets = {}
        for leaf in self.read_leaves(StoredBucket(self.meta.root), element_flags=BUCKET_FLAG):
            for name, value, offset in leaf:
                if len(value) < BUCKET_HEADER.size:
                    raise Corrupt("the header of a bucket of the database is too short")
                root, sequence = BUCKET_HEADER.unpack_from(value)
                inline = value[BUCKET_HEADER.size :]
                if (root and inline) or (not root and len(inline) < HEADER_BYTES):
                    raise Corrupt("a bucket of the database must have either a root page or a page inside it")
                buckets[name] = StoredBucket(root, sequence, inline, offset + BUCKET_HEADER.size)
        return buckets

    def read_elements(self, bucket: StoredBucket) -> dict[bytes, bytes]:
        """Read a whole bucket into memory."""
        return {key: value for leaf in self.read_leaves(bucket) for key, value, _ in leaf}

    def read_leaves(self, bucket: StoredBucket, element_flags: int = 0) -> Iterator[list[Element]]:
        """Read the elements of a bucket, one leaf at a time. etcd has no bucket inside another one."""
        self._last_key = b""
        if not bucket.inline:
            yield from self._walk_tree(bucket.root, b"", element_flags, LEVELS_MAX)
            return
        try:
            yield self._parse_leaf(bucket.inline, bucket.inline_offset, b"", element_flags)
        except Corrupt as error:
            raise Corrupt(f"a small bucket of the database is damaged: {error}") from error

    def _walk_tree(self, number: int, lowest_key: bytes, element_flags: int, levels: int) -> Iterator[list[Element]]:
        try:
            if not levels:
                raise Corrupt(f"it is more than {LEVELS_MAX} levels below its root")
            page = self._read_page(number)
            if PAGE_HEADER.unpack_from(page)[1] != BRANCH_PAGE:
                yield self._parse_leaf(page, number * self.meta.page_bytes, lowest_key, element_flags)
                return
            children = _parse_branch(page)
        except Corrupt as error:
            raise Corrupt(f"page {number} of the database is in use and damaged: {error}") from error
        for key, child in children:
            yield from self._walk_tree(child, max(key, lowest_key), element_flags, levels - 1)

    def _read_page(self, number: int) -> bytes:
        """Read a page with its overflow, and mark all of it as visited."""
        page_bytes = self.meta.page_bytes
        if not META_PAGES <= number < self.meta.pages:
            raise Corrupt("it is outside of the database")
        page = self._read(number * page_bytes, page_bytes)
        stated_number, _, _, overflow = PAGE_HEADER.unpack_from(page)
        end = number + overflow + 1
        if stated_number != number:
            raise Corrupt(f"its header has the page number {stated_number}")
        if end > self.meta.pages or overflow * page_bytes > RUN_BYTES_MAX:
            raise Corrupt(f"it claims the {overflow} pages behind it")
        if self._visited.find(1, number, end) >= 0:
            raise Corrupt("it is used twice")
        self._visited[number:end] = b"\1" * (overflow + 1)
        return self._read(number * page_bytes, (overflow + 1) * page_bytes) if overflow else page

    def _parse_leaf(self, page: bytes, offset: int, lowest_key: bytes, element_flags: int) -> list[Element]:
        """Parse a leaf. bbolt leaves no gap between elements, so a damaged count or size shows as one."""
        _, page_flags, count, _ = PAGE_HEADER.unpack_from(page)
        if page_flags != LEAF_PAGE:
            raise Corrupt(f"its flags are {page_flags:#x}")
        elements: list[Element] = []
        at, stop, last_key = HEADER_BYTES, HEADER_BYTES + ELEMENT_BYTES * count, self._last_key
        for flags, position, key_bytes, value_bytes in LEAF_ELEMENT.iter_unpack(
            read_element_table(page, 0, count, len(page))
        ):
            if at + position != stop:
                raise Corrupt(GAP_ERROR)
            if flags != element_flags:
                raise Corrupt(f"the flags of an element are {flags:#x}")
            value_start = stop + key_bytes
            key = page[stop:value_start]
            if key <= last_key:
                raise Corrupt(ORDER_ERROR)
            at, stop, last_key = at + ELEMENT_BYTES, value_start + value_bytes, key
            elements.append((key, page[value_start:stop], offset + value_start))
        if stop > len(page):
            raise Corrupt(OUTSIDE_ERROR)
        if any(page[stop : stop + ELEMENT_BYTES]):  # bbolt fills the rest of a page with zeros
            raise Corrupt("it has data behind its last element")
        if elements and elements[0][0] < lowest_key:
            raise Corrupt(ORDER_ERROR)
        self._last_key = last_key
        return elements


def _parse_branch(page: bytes) -> list[tuple[bytes, int]]:
    """Return the lowest key and the page number of each child."""
    count = PAGE_HEADER.unpack_from(page)[2]
    if not count:
        raise Corrupt("it has no children")
    children = []
    at, stop = HEADER_BYTES, HEADER_BYTES + ELEMENT_BYTES * count
    for position, key_bytes, child in BRANCH_ELEMENT.iter_unpack(read_element_table(page, 0, count, len(page))):
        if at + position != stop:
            raise Corrupt(GAP_ERROR)
        children.append((page[stop : stop + key_bytes], child))
        at, stop = at + ELEMENT_BYTES, stop + key_bytes
    if stop > len(page):
        raise Corrupt(OUTSIDE_ERROR)
    return children
