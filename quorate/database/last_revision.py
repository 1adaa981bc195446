"""Find the last revision of a database by reading only a few pages, for the disk of a member that does not run."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorate.database.bbolt import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET_HEADER,
    HEADER_BYTES,
    PAGE_HEADER,
    read_bucket_root,
    read_element_table,
    read_leaf_elements,
    read_meta_page,
)
from quorate.database.page_reader import COMPACTION_KEYS
from quorate.errors import Corrupt
from quorate.remote.command import OUTPUT_BYTES_MAX, Command

START_BYTES = 1 << 17  # contains both meta pages for any page size, and all of a small database
LEVELS_MAX = 32
NUMBER_BYTES = 8
ReadAt = Callable[[int, int], bytes]  # (offset, number of bytes) -> bytes; fewer at the end of the file


@dataclass(frozen=True, slots=True)
class LastRevision:
    """The highest revision in the database, and the index of the last WAL entry that it contains."""

    revision: int
    index: int = 0


def build_file_part_command(path: str, offset: int, size_bytes: int) -> Command:
    """Print a part of a file."""
    argv = ("sh", "-c", 'tail -c +"$1" -- "$0" | head -c "$2"', path, str(offset + 1), str(size_bytes))
    return Command(argv, prints_much=size_bytes >= START_BYTES, limit_bytes=size_bytes + OUTPUT_BYTES_MAX)


def find_last_revision(read: ReadAt) -> LastRevision:
    """Find the last revision; raise Corrupt if a page on the way is damaged. Other pages are not checked."""
    buckets, page = read_buckets(read)
    numbers = read_meta_bucket(buckets, page)
    compacted = (int.from_bytes(numbers.get(name, b"")[:NUMBER_BYTES], "big") for name in COMPACTION_KEYS)
    last = int.from_bytes(find_last_key(buckets[b"key"], page)[:NUMBER_BYTES], "big")
    return LastRevision(max(1, last, *compacted), int.from_bytes(numbers.get(b"consistent_index", b""), "big"))


def read_consistent_index(read: ReadAt) -> int:
    """Read the index of the last entry of the log that the database contains."""
    return int.from_bytes(read_meta_bucket(*read_buckets(read)).get(b"consistent_index", b""), "big")


def read_meta_bucket(buckets: dict[bytes, bytes], page: Callable[[int], bytes]) -> dict[bytes, bytes]:
    if b"key" not in buckets or b"meta" not in buckets:
        raise Corrupt("the database has no bucket of keys: it is not an etcd database")
    return dict(read_leaf_elements(read_bucket_page(buckets[b"meta"], page)))


def is_database_empty(read: ReadAt) -> bool:
    """Tell whether the database has never held a key. etcd creates such a file even if its start fails."""
    return b"key" not in read_buckets(read)[0] or find_last_revision(read).revision == 1


def read_buckets(read: ReadAt) -> tuple[dict[bytes, bytes], Callable[[int], bytes]]:
    """Return all buckets by name, and a function that reads a page by its number."""
    start = read(0, START_BYTES)
    found = read_meta_page(start)

    def page(number: int) -> bytes:
        begin = number * found.page_bytes
        first = start[begin : begin + found.page_bytes]
        if len(first) < found.page_bytes:
            first = read(begin, found.page_bytes)
        if len(first) < HEADER_BYTES:
            raise Corrupt(f"page {number} of the database is missing")
        overflow = PAGE_HEADER.unpack_from(first)[3]
        if number + overflow >= found.pages:
            raise Corrupt(f"page {number} of the database reaches beyond its end")
        behind = overflow * found.page_bytes
        return first + (read(begin + found.page_bytes, behind) if behind else b"")

    return {
        name: value for name, value in list_bucket_elements(found.root, page) if len(value) >= BUCKET_HEADER.size
    }, page


def list_bucket_elements(root: int, page: Callable[[int], bytes]) -> Iterator[tuple[bytes, bytes]]:
    """List the elements of the bucket of buckets, which has one or two levels of pages."""
    at = page(root)
    if PAGE_HEADER.unpack_from(at)[1] != BRANCH_PAGE:
        yield from read_leaf_elements(at)
        return
    for _, _, child in BRANCH_ELEMENT.iter_unpack(read_element_table(at, 0, PAGE_HEADER.unpack_from(at)[2], len(at))):
        yield from read_leaf_elements(page(child))


def read_bucket_page(bucket: bytes, page: Callable[[int], bytes]) -> bytes:
    """Return the root page of a bucket, which may be stored inside the bucket."""
    root, inline = read_bucket_root(bucket)
    if not root and len(inline) < HEADER_BYTES:
        raise Corrupt("a bucket of the database has neither a root page nor a page inside it")
    return page(root) if root else inline


def find_last_key(bucket: bytes, page: Callable[[int], bytes]) -> bytes:
    """Return the last key of a bucket, which is its highest; b"" for an empty bucket."""
    at = read_bucket_page(bucket, page)
    for _ in range(LEVELS_MAX):
        _, flags, count, _ = PAGE_HEADER.unpack_from(at)
        if flags != BRANCH_PAGE:
            return max((key for key, _ in read_leaf_elements(at)), default=b"")
        children = [child for _, _, child in BRANCH_ELEMENT.iter_unpack(read_element_table(at, 0, count, len(at)))]
        if not children:
            break
        at = page(children[-1])
    raise Corrupt("the pages above the last key of the database are damaged")
