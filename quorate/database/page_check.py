"""Check every page of a database while it is streamed.

Which pages are in use is known only at the end of the stream. So every page that has a header is checked, and the
results of the free ones are dropped at the end. A damaged page that is in use means a damaged database. A free page
may contain anything, even half of what a later transaction wrote while the file was sent: it is only counted.
"""

import struct
from array import array
from dataclasses import dataclass
from itertools import compress, count

from quorate.database.bbolt import (
    BRANCH_PAGE,
    FREELIST_PAGE,
    LEAF_PAGE,
    META_PAGES,
    PAGE_HEADER,
    RUN_BYTES_MAX,
    MetaPage,
    is_page_torn,
    read_meta_page,
    read_page_keys,
)
from quorate.database.content_digest import DatabaseContent
from quorate.database.page_reader import PAGE_ABOVE, PageUsage
from quorate.database.record_table import RecordTable
from quorate.errors import Corrupt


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
