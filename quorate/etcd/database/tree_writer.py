"""Write a bbolt file as a stream, from its first byte to its last, and build the sample snapshot of `doctor`.

The meta pages come first and name the root, so all pages get their numbers before the first one is written. That
needs the keys and the sizes of the values. The values themselves are read only while the file is written.

Every branch has two children or more, because bbolt relies on that when it deletes. Leaves grow by overflow pages;
otherwise records of just over half a page would double the size of the database.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import pairwise
from operator import add

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import (
    BBOLT_MAGIC,
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET_FLAG,
    BUCKET_HEADER,
    ELEMENT_BYTES,
    HEADER_BYTES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_HEADER,
    META_PAGES,
    PAGE_HEADER,
    hash_fnv64a,
)
from quorate.etcd.database.records import RecordNames, encode_key_value, encode_record_name
from quorate.etcd.database.snapshot_check import TRAILER_BYTES, join_blobs

META_PAGE = 4
FORMAT_VERSION = 2
NO_FREELIST = (1 << 64) - 1  # as in etcd's own files: bbolt finds the free pages when it opens the file
CHECKSUM_BYTES = 8
UNUSED_SHARE = 8  # a page grows by overflow until at most an eighth of it is empty


@dataclass(frozen=True, slots=True)
class BucketContent:
    """The keys of a bucket in ascending order, the size of each value, and a function that reads the values."""

    keys: Sequence[bytes] | RecordNames
    value_sizes: Sequence[int]
    read_values: Callable[[], Iterable[bytes]]
    sequence: int = 0


def build_bucket_content(elements: Mapping[bytes, bytes], sequence: int = 0) -> BucketContent:
    """Build the content of a bucket that is held in memory."""
    keys = sorted(elements)
    values = [elements[key] for key in keys]
    return BucketContent(keys, [len(value) for value in values], lambda: values, sequence)


@dataclass(frozen=True, slots=True)
class _Tree:
    """The pages of one bucket: its leaves from `first_page` on, then its branches. The root is the last of them."""

    content: BucketContent
    element_flags: int
    first_page: int
    leaf_bounds: Sequence[int]  # the index of each leaf's first element, and the number of elements at the end
    branches: Sequence[bytes]
    root: int
    end_page: int


class SnapshotWriter:
    """Writes buckets as a snapshot. The same buckets always give the same bytes."""

    def __init__(self, page_bytes: int, buckets: Mapping[bytes, BucketContent]) -> None:
        self._page_bytes = page_bytes
        self._trees: list[_Tree] = []
        headers = {
            name: BUCKET_HEADER.pack(self._add_tree(buckets[name], 0).root, buckets[name].sequence)
            for name in sorted(buckets)
        }
        self._top = self._add_tree(build_bucket_content(headers), BUCKET_FLAG)
        self.size_bytes = self._top.end_page * page_bytes + TRAILER_BYTES

    def write_chunks(self) -> Iterator[bytes]:
        """Yield the database, and then its sha256."""
        digest = sha256()
        for piece in self.write_database():
            digest.update(piece)
            yield piece
        yield digest.digest()

    def write_database(self) -> Iterator[bytes]:
        """Yield the database in pieces of whole pages. Each call begins again."""
        return join_blobs(self._write_pages())

    def _add_tree(self, content: BucketContent, element_flags: int) -> _Tree:
        """Give numbers to the leaves of a bucket, and build its branches from the bottom up."""
        first_page = number = self._trees[-1].end_page if self._trees else META_PAGES
        get_key = content.keys.__getitem__
        sizes = map(add, map(len, map(get_key, range(len(content.keys)))), content.value_sizes, strict=True)
        leaf_bounds, leaf_pages = _divide_into_pages(sizes, self._page_bytes, elements_min=1)
        children = array("Q")
        for pages in leaf_pages:
            children.append(number)
            number += pages
        firsts = leaf_bounds[:-1]  # of each child, the index of its lowest key
        branches = []
        while len(children) > 1:
            bounds, _ = _divide_into_pages(map(len, map(get_key, firsts)), self._page_bytes, elements_min=2)
            parents = array("Q")
            for first, end in pairwise(bounds):
                branches.append(self._build_branch(number, [*map(get_key, firsts[first:end])], children[first:end]))
                parents.append(number)
                number += len(branches[-1]) // self._page_bytes
            firsts, children = array("Q", (firsts[first] for first in bounds[:-1])), parents
        self._trees.append(_Tree(content, element_flags, first_page, leaf_bounds, branches, children[0], number))
        return self._trees[-1]

    def _write_pages(self) -> Iterator[bytes]:
        yield from map(self._build_meta_page, range(META_PAGES))
        for tree in self._trees:
            yield from self._write_leaves(tree)
            yield from tree.branches

    def _write_leaves(self, tree: _Tree) -> Iterator[bytes]:
        keys, sizes, values = tree.content.keys, tree.content.value_sizes, iter(tree.content.read_values())
        number, flags = tree.first_page, tree.element_flags
        for first, end in pairwise(tree.leaf_bounds):
            table, data = [], list[bytes]()
            position = ELEMENT_BYTES * (end - first)
            for index in range(first, end):
                key, value = keys[index], next(values, None)
                if value is None or len(value) != sizes[index]:
                    raise Corrupt("a record of the new database has changed since its size was read")
                table.append(LEAF_ELEMENT.pack(flags, position, len(key), len(value)))
                data += key, value
                position += len(key) + len(value) - ELEMENT_BYTES
            page = self._build_page(number, LEAF_PAGE, end - first, table + data, position)
            number += len(page) // self._page_bytes
            yield page
        if next(values, None) is not None:  # it also lets the source of the values run its last checks
            raise Corrupt("the new database has more records than were counted")

    def _build_branch(self, number: int, keys: Sequence[bytes], children: Sequence[int]) -> bytes:
        table, position = [], ELEMENT_BYTES * len(keys)
        for key, child in zip(keys, children, strict=True):
            table.append(BRANCH_ELEMENT.pack(position, len(key), child))
            position += len(key) - ELEMENT_BYTES
        return self._build_page(number, BRANCH_PAGE, len(keys), [*table, *keys], position)

    def _build_meta_page(self, number: int) -> bytes:
        """Build a meta page. bbolt expects the transaction with an even id on page 0."""
        fields = META_HEADER.pack(
            BBOLT_MAGIC,
            FORMAT_VERSION,
            self._page_bytes,
            0,
            self._top.root,
            0,
            NO_FREELIST,
            self._top.end_page,
            number,
            0,
        )[:-CHECKSUM_BYTES]
        checksum = hash_fnv64a(fields).to_bytes(CHECKSUM_BYTES, "little")
        return self._build_page(number, META_PAGE, 0, [fields, checksum], META_HEADER.size)

    def _build_page(self, number: int, flags: int, count: int, parts: list[bytes], data_bytes: int) -> bytes:
        """Build a page of these parts: a table of `count` elements, and `data_bytes` behind it."""
        used_bytes = HEADER_BYTES + ELEMENT_BYTES * count + data_bytes
        header = PAGE_HEADER.pack(number, flags, count, (used_bytes - 1) // self._page_bytes)
        return b"".join((header, *parts, bytes(-used_bytes % self._page_bytes)))


def _divide_into_pages(sizes: Iterable[int], page_bytes: int, elements_min: int) -> tuple[array[int], array[int]]:
    """Divide elements among pages. Return the bounds of the pages, and the length of each with its overflow.

    There is always one page, even without elements.
    """
    bounds, used_sizes = array("Q", [0]), array("Q")
    count, used_bytes = 0, HEADER_BYTES
    for size in sizes:
        unused_bytes = -used_bytes % page_bytes
        is_full = ELEMENT_BYTES + size > unused_bytes and unused_bytes * UNUSED_SHARE <= used_bytes + unused_bytes
        if is_full and count >= elements_min:
            bounds.append(bounds[-1] + count)
            used_sizes.append(used_bytes)
            count, used_bytes = 0, HEADER_BYTES
        count += 1
        used_bytes += ELEMENT_BYTES + size
    if count < elements_min and used_sizes:
        bounds[-1] += count
        used_sizes[-1] += used_bytes - HEADER_BYTES
    else:
        bounds.append(bounds[-1] + count)
        used_sizes.append(used_bytes)
    return bounds, array("Q", (-(-each // page_bytes) for each in used_sizes))


# A snapshot with one key, on which `doctor` rehearses.

SAMPLE_KEY, SAMPLE_REVISION = b"sample", 2
PAGE_BYTES = 4096
OTHER_BUCKETS = b"alarm auth authRoles authUsers cluster lease members members_removed meta".split()


def build_sample_snapshot(value: bytes = b"") -> bytes:
    record = encode_key_value(SAMPLE_KEY, SAMPLE_REVISION, SAMPLE_REVISION, 1, 0, value)
    buckets = {name: build_bucket_content({}) for name in OTHER_BUCKETS}
    buckets[b"key"] = build_bucket_content({encode_record_name(SAMPLE_REVISION): record})
    return b"".join(SnapshotWriter(PAGE_BYTES, buckets).write_chunks())
