"""Check every page of a database while it is streamed, once it is known which pages are in use.

A damaged page that is in use means a damaged database. A free page may contain anything, even half of what a later
transaction wrote while the file was sent: it is only counted.
"""

from dataclasses import dataclass

from quorate.database.bbolt import (
    BRANCH_PAGE,
    BUCKET_FLAG,
    BUCKET_HEADER,
    ELEMENT_BYTES,
    FREELIST_PAGE,
    HEADER_BYTES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    PAGE_HEADER,
    MetaPage,
    is_page_torn,
    read_element_table,
    read_meta_page,
    read_page_keys,
)
from quorate.database.content_digest import ContentTally, DatabaseContent
from quorate.database.page_reader import PAGE_ABOVE, PAGE_OTHER, PAGE_RECORDS, PAGE_UNUSED
from quorate.errors import Corrupt

META_PAGES = 2


@dataclass(frozen=True, slots=True)
class PageCheckResult:
    """Content and page counts. All pages of a long record count as used; torn pages also count as free."""

    content: DatabaseContent
    used: int
    free: int
    torn: int


class PageCheck:
    """Checks pages that are fed in pieces, as to `PageReader`. `uses` is the result of that reader.

    Raise Corrupt at the first damaged page that is in use.
    """

    def __init__(self, uses: bytes) -> None:
        self._uses = uses
        self._tally = ContentTally()
        self._meta: MetaPage | None = None
        self._number = self._used = self._torn = 0
        self._held: list[memoryview] = []
        self._held_bytes = self._wanted_bytes = 0
        self._reserved_end = META_PAGES

    def feed(self, piece: bytes) -> None:
        """Check a piece; a page that is not complete yet is kept until the next piece."""
        if self._meta is None:
            self._meta = read_meta_page(piece)
        begin, whole = 0, memoryview(piece)
        while self._held and self._number < self._meta.pages:
            lacking = self._wanted_bytes - self._held_bytes
            self._hold(whole[begin : begin + lacking])
            begin += lacking
            if begin > len(piece):
                return
            data = b"".join(self._held)
            self._held, self._held_bytes = [], 0
            self._hold(memoryview(data)[self._check_pages(data, 0, self._meta) :])
        if self._number < self._meta.pages:
            self._hold(whole[self._check_pages(piece, begin, self._meta) :])

    def _hold(self, data: memoryview) -> None:
        """Keep the part of an unfinished page. Only such pages are copied, once they are complete."""
        if data:
            self._held.append(data)
            self._held_bytes += len(data)

    def end(self) -> PageCheckResult:
        pages = self._meta.pages if self._meta else 0
        if not pages or self._number != pages:
            raise Corrupt(f"the database ends inside its page {self._number}")
        return PageCheckResult(self._tally.content(), self._used, pages - self._used, self._torn)

    def _check_pages(self, data: bytes, at: int, meta: MetaPage) -> int:
        """Check every complete page from this offset on, and return the offset of the first incomplete one."""
        self._wanted_bytes = meta.page_bytes
        while self._number < meta.pages and at + meta.page_bytes <= len(data):
            page, flags, count, overflow = PAGE_HEADER.unpack_from(data, at)
            pages = 1
            if self._uses[self._number] != PAGE_UNUSED:
                if overflow or page != self._number:
                    pages += self._alone(page, overflow)
                if at + pages * meta.page_bytes > len(data):
                    self._wanted_bytes = pages * meta.page_bytes
                    break
                self._look(flags, count, data, at, at + pages * meta.page_bytes)
                self._used += pages
            elif page == self._number and flags in {BRANCH_PAGE, LEAF_PAGE}:
                self._torn += is_page_torn(flags, count, data, at, at + (overflow + 1) * meta.page_bytes)
            else:
                self._used += self._is_reserved(flags, overflow, meta)
            at += pages * meta.page_bytes
            self._number += pages
        return at

    def _is_reserved(self, flags: int, overflow: int, meta: MetaPage) -> bool:
        """Whether the page is a meta page or part of the free list, which etcd does not store."""
        if self._number == meta.freelist and flags == FREELIST_PAGE:
            self._reserved_end = self._number + overflow + 1
        return self._number < self._reserved_end

    def _alone(self, page: int, overflow: int) -> int:
        """Return how many following pages belong to this one; none of them may be in use separately."""
        if page != self._number:
            raise self._build_damage_error(f"its header has the page number {page}")
        behind = self._uses[self._number + 1 : self._number + 1 + overflow]
        if len(behind) < overflow or any(behind):
            raise self._build_damage_error(f"it claims the {overflow} pages behind it, which are in use elsewhere")
        return overflow

    def _look(self, flags: int, count: int, data: bytes, page: int, end: int) -> None:
        use = self._uses[self._number]
        try:
            if flags != (BRANCH_PAGE if use == PAGE_ABOVE else LEAF_PAGE):
                raise Corrupt(f"its flags are {flags:#x}")
            if use == PAGE_RECORDS:
                self._tally.add(data, page, count, end)
            else:
                read_page_keys(flags, data, page, count, end)
            if use == PAGE_OTHER:
                self._records_in_a_bucket(data, page, count, end)
        except Corrupt as error:
            raise self._build_damage_error(str(error)) from error

    def _records_in_a_bucket(self, data: bytes, page: int, count: int, end: int) -> None:
        """Add the records of a bucket `key` that is small enough to be stored inside its parent page."""
        at = page + HEADER_BYTES
        for flags, position, key_bytes, value_bytes in LEAF_ELEMENT.iter_unpack(
            read_element_table(data, page, count, end)
        ):
            bucket = at + position + key_bytes
            if flags & BUCKET_FLAG and data[at + position : bucket] == b"key" and value_bytes > BUCKET_HEADER.size:
                inner = bucket + BUCKET_HEADER.size
                self._tally.add(data, inner, PAGE_HEADER.unpack_from(data, inner)[2], bucket + value_bytes)
            at += ELEMENT_BYTES

    def _build_damage_error(self, why: str) -> Corrupt:
        return Corrupt(f"page {self._number} of the database is in use and damaged: {why}")
