"""Read a bbolt file while it is streamed; its revision and the pages in use are known at the end.

A page that is free in the snapshot may contain anything, even a page of a *later* transaction that reused it while
the file was being sent. So the largest revision in the stream proves nothing: only pages that can be reached from the
root count, and the tree is walked when all pages have been read. This needs one byte per page and the packed children
of branch pages.
"""

import struct
import zlib
from array import array
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import accumulate, pairwise
from typing import NamedTuple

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
    PAGE_HEADER,
    MetaPage,
    read_bucket_root,
    read_leaf_elements,
)

RUN_PAGES_MAX = 16  # a page with buckets is one page long; longer runs are not read completely
LEVELS_MAX = 64

COMPACTION_KEYS = (b"scheduledCompactRev", b"finishedCompactRev")
REVISION_SIZES = frozenset({17, 18})  # 8 bytes main revision, '_', 8 bytes sub revision, and a 't' on a tombstone
META_SIZES = frozenset({len(b"term"), len(COMPACTION_KEYS[0])})  # length of the last key in etcd's bucket `meta`

# Use of a page: none, records of etcd's bucket `key`, other data, or a branch page above them.
PAGE_UNUSED, PAGE_RECORDS, PAGE_OTHER, PAGE_ABOVE = range(4)
_PASSED, _WANTED = 4, 5  # a branch page not reached yet, or one whose children must still be followed
_ENDED = bytes((PAGE_UNUSED, PAGE_RECORDS, PAGE_OTHER, PAGE_ABOVE, PAGE_UNUSED, PAGE_UNUSED)).ljust(256, b"\0")


@dataclass(frozen=True, slots=True)
class Compaction:
    """The revisions of the last compaction that began, and of the last one that ended; 0 if there is none."""

    begun: int = 0
    ended: int = 0


@dataclass(frozen=True, slots=True)
class PageUsage:
    """The result for a file. `uses` has one byte per page; of a run of pages only the first is marked."""

    revision: int  # 0 if it is lower than the requested floor
    uses: bytes
    compaction: Compaction


@dataclass(slots=True)
class _PendingRead:
    """A request for bytes that have not been streamed yet, or only in part."""

    start: int
    length: int
    then: Callable[[bytes], None]
    got: bytearray = field(default_factory=bytearray)

    def take(self, piece: bytes, at: int) -> bool:
        """Take the wanted bytes of a piece; return whether the request is complete."""
        begin = self.start + len(self.got) - at
        self.got += piece[begin : self.start + self.length - at] if begin >= 0 else b""
        return len(self.got) == self.length


class PageReader:
    """Reads a file that is fed in pieces from its start; each piece but the last has a whole number of pages.

    To save memory, leaves that end below the revision `floor` are not remembered.
    """

    def __init__(self, meta: MetaPage, floor: int = 0) -> None:
        self._meta = meta
        self._floor = floor
        self._at = 0
        self._piece = b""
        self._uses = bytearray(meta.pages)
        self._branches = BranchIndex()
        self._leaves, self._revisions = array("I"), array("Q")  # a leaf page and the last revision in it
        self._buckets: dict[int, dict[bytes, bytes]] = {}
        self._compactions: dict[int, Compaction] = {}
        self._open: list[_PendingRead] = []
        self._headers = struct.Struct(f"{PAGE_HEADER.format}{meta.page_bytes - PAGE_HEADER.size}x")

    def feed(self, piece: bytes) -> None:
        self._piece = piece
        self._open = [reading for reading in self._open if not self._advance_read(reading)]
        whole = memoryview(piece)[: len(piece) // self._meta.page_bytes * self._meta.page_bytes]
        first = self._at // self._meta.page_bytes
        for number, (page, flags, count, overflow) in enumerate(self._headers.iter_unpack(whole), first):
            if page == number and number < self._meta.pages and flags in {BRANCH_PAGE, LEAF_PAGE}:
                self._look(number, flags, count, overflow)
        self._at += len(piece)
        self._piece = b""

    def end(self) -> PageUsage:
        """Return the result.

        Its revision is what a restored member serves, by etcd's own rule: mvcc kvstore.restore().
        """
        buckets = self._top()
        key, meta = self._bucket(buckets, b"key"), buckets.get(b"meta", b"")
        last = self._last_revision(key)
        for name, bucket in buckets.items():
            if name != b"key" and (root := read_bucket_root(bucket)[0]):
                self._reach(root, PAGE_OTHER)
        compaction = self._get_compaction(meta)
        revision = max(1, last, compaction.begun)
        return PageUsage(revision if revision >= self._floor else 0, bytes(self._uses.translate(_ENDED)), compaction)

    def _advance_read(self, reading: _PendingRead) -> bool:
        if ended := reading.take(self._piece, self._at):
            reading.then(bytes(reading.got))
        return ended

    def _read(self, start: int, length: int, then: Callable[[bytes], None]) -> None:
        """Pass the bytes to `then`: now if they are in this piece, else when they are streamed."""
        begin = start - self._at
        if begin + length <= len(self._piece):
            then(self._piece[begin : begin + length])
            return
        reading = _PendingRead(start, length, then)
        if begin < len(self._piece):
            reading.take(self._piece, self._at)
        self._open.append(reading)

    def _look(self, number: int, flags: int, count: int, overflow: int) -> None:
        start = number * self._meta.page_bytes
        run_bytes = (min(overflow, self._meta.pages - number) + 1) * self._meta.page_bytes
        last = start + HEADER_BYTES + ELEMENT_BYTES * (count - 1)
        if last + ELEMENT_BYTES > start + run_bytes:
            return
        if flags == BRANCH_PAGE and count:
            self._read(start + HEADER_BYTES, ELEMENT_BYTES * count, partial(self._branch, number))
        elif count:
            self._read(last, ELEMENT_BYTES, partial(self._leaf, number, last, start + run_bytes))
        else:
            self._ends_with(number, 0)

    def _branch(self, number: int, table: bytes) -> None:
        children = [child for _, _, child in BRANCH_ELEMENT.iter_unpack(table)]
        if max(children) < self._meta.pages:
            self._branches.add(number, children)
            self._uses[number] = _PASSED

    def _leaf(self, number: int, at: int, end: int, element: bytes) -> None:
        """Read what the type of the last element asks for: buckets, revisions, or etcd's own numbers."""
        flags, position, key_bytes, _ = LEAF_ELEMENT.unpack(element)
        start = number * self._meta.page_bytes
        if flags & BUCKET_FLAG or key_bytes in META_SIZES:
            if end - start <= RUN_PAGES_MAX * self._meta.page_bytes:
                named = self._named_buckets if flags & BUCKET_FLAG else self._named_numbers
                self._read(start, end - start, partial(named, number))
        elif key_bytes in REVISION_SIZES and at + position + key_bytes <= end:
            self._read(at + position, 8, partial(self._revision, number))

    def _named_buckets(self, number: int, page: bytes) -> None:
        """Store the buckets of a page.

        Every commit leaves an old root page behind. A page that has both the first and the last bucket is ignored
        unless it is the root.
        """
        buckets = {name: value for name, value in read_leaf_elements(page) if len(value) >= BUCKET_HEADER.size}
        if number == self._meta.root or not {b"alarm", b"meta"} <= buckets.keys():
            self._buckets[number] = buckets

    def _named_numbers(self, number: int, page: bytes) -> None:
        if (compaction := _read_compaction(page)).begun:
            self._compactions[number] = compaction

    def _revision(self, number: int, main: bytes) -> None:
        self._ends_with(number, int.from_bytes(main, "big"))

    def _ends_with(self, number: int, revision: int) -> None:
        if self._floor <= revision < 1 << 63:
            self._leaves.append(number)
            self._revisions.append(revision)

    def _top(self) -> dict[bytes, bytes]:
        """Return the buckets by name; they may be spread over several pages."""
        self._reach(self._meta.root, PAGE_OTHER)
        for number in self._used_for(PAGE_OTHER):
            if number not in self._buckets:
                raise Corrupt(f"page {number} of the database should contain buckets, but does not")
        pages = (self._buckets[number] for number in self._used_for(PAGE_OTHER))
        return {name: bucket for page in pages for name, bucket in page.items()}

    def _used_for(self, use: int) -> Iterator[int]:
        number = self._uses.find(use)
        while number >= 0:
            yield number
            number = self._uses.find(use, number + 1)

    def _bucket(self, buckets: Mapping[bytes, bytes], name: bytes) -> bytes:
        if name not in buckets:
            raise Corrupt(f"the database has no bucket `{name.decode()}`: it is not an etcd database")
        return buckets[name]

    def _last_revision(self, bucket: bytes) -> int:
        """Return the revision in the last leaf of the bucket `key`; 0 if it is lower than the requested floor."""
        root, page = read_bucket_root(bucket)
        if not root:
            return max((int.from_bytes(key[:8], "big") for key, _ in read_leaf_elements(page)), default=0)
        leaf = self._reach(root, PAGE_RECORDS)
        return self._revisions[self._leaves.index(leaf)] if leaf in self._leaves else 0

    def _reach(self, root: int, use: int) -> int:
        """Mark the use of all pages below a root and return the last leaf."""
        if root >= self._meta.pages:
            raise Corrupt(f"page {root} of the database is beyond its end")
        last = root
        wanted = self._note((root,), use)
        for _ in range(LEVELS_MAX):
            if not wanted:
                return last
            for branch in self._branches:
                if self._uses[branch.number] == _WANTED:
                    self._uses[branch.number] = PAGE_ABOVE
                    last = branch.last if branch.number == last else last
                    wanted += self._note(branch.children, use) - 1
        raise Corrupt(f"the database has more than {LEVELS_MAX} levels of pages below page {root}")

    def _note(self, numbers: Iterator[int] | tuple[int, ...], use: int) -> int:
        """Mark the use of pages; return how many of them are branch pages to follow."""
        uses, wanted = self._uses, 0
        for number in numbers:
            if (before := uses[number]) == PAGE_UNUSED:
                uses[number] = use
            elif before == _PASSED:
                uses[number] = _WANTED
                wanted += 1
            else:
                raise Corrupt(f"page {number} of the database is used twice")
        return wanted

    def _get_compaction(self, bucket: bytes) -> Compaction:
        if len(bucket) < BUCKET_HEADER.size:
            return Compaction()
        root, page = read_bucket_root(bucket)
        return self._compactions.get(root, Compaction()) if root else _read_compaction(page)


def _read_compaction(page: bytes) -> Compaction:
    numbers = dict(read_leaf_elements(page))
    scheduled, finished = (int.from_bytes(numbers.get(name, b"")[:8], "big") for name in COMPACTION_KEYS)
    return Compaction(max(scheduled, finished), finished)


# Store the children of all branch pages in packed form: as a list they would need too much memory at 8 GiB.

BLOCK_NUMBERS = 1 << 14
NUMBER_TYPE = "I"
NUMBER_BYTES = array(NUMBER_TYPE).itemsize


class BranchPage(NamedTuple):
    """A branch page, its last child, and all its children in the order of the file."""

    number: int
    last: int
    children: Iterator[int]


class BranchIndex:
    """Packed children: about two bytes each for pages at random places, almost nothing for adjacent pages."""

    def __init__(self) -> None:
        self._blocks: list[bytes] = []
        self._open = array(NUMBER_TYPE)

    def add(self, number: int, children: list[int]) -> None:
        """Add a page. Its children are sorted, so that each is stored as a small distance from the one before."""
        ordered = sorted(children)
        self._open.extend((number, len(children), children[-1], ordered[0]))
        self._open.extend(after - before for before, after in pairwise(ordered))
        if len(self._open) >= BLOCK_NUMBERS:
            self._blocks.append(pack_numbers(self._open))
            self._open = array(NUMBER_TYPE)

    def __iter__(self) -> Iterator[BranchPage]:
        for block in self._blocks:
            yield from _read_branches(unpack_numbers(block))
        yield from _read_branches(self._open)


def _read_branches(numbers: array[int]) -> Iterator[BranchPage]:
    at = 0
    while at < len(numbers):
        number, count, last = numbers[at : at + 3]
        at += 3 + count
        yield BranchPage(number, last, accumulate(numbers[at - count : at]))


def pack_numbers(numbers: array[int]) -> bytes:
    """Pack all lowest bytes first, then all second ones, and so on: the high bytes are nearly always 0."""
    raw = numbers.tobytes()
    return zlib.compress(b"".join(raw[at::NUMBER_BYTES] for at in range(NUMBER_BYTES)), 1)


def unpack_numbers(block: bytes) -> array[int]:
    planes = zlib.decompress(block)
    raw, length = bytearray(len(planes)), len(planes) // NUMBER_BYTES
    for at in range(NUMBER_BYTES):
        raw[at::NUMBER_BYTES] = planes[at * length : (at + 1) * length]
    return array(NUMBER_TYPE, bytes(raw))
