"""Find the last revision of a database by reading only a few pages, for the disk of a member that does not run."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import (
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
from quorate.etcd.database.page_reader import COMPACTION_KEYS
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


# Fetch in one command the pages of a node's database that hold its last revision and its members.
# Each page names the next one, so reading them one by one takes a round trip for each. The script only guesses which
# pages the readers will ask for. They still check every page, and read by themselves what the script has missed.

PART_HEADER = re.compile(rb"(\d{1,19}) (\d{1,19})\n")  # the offset and the size of the bytes that follow
# The offsets are those of the structures in `bbolt.py`. The subshell ends at the first number that makes no sense.
PRINT_PAGES = rf"""
f=$0
numbers() {{ od -An -v -tu"$1" -j"$2" -N"$3" "$f"; }}
part() {{
  [ $(($1 + $2)) -le "$total" ] && [ "$2" -le 4194304 ] || exit
  echo "$1 $2"; dd if="$f" bs="$size" skip=$(($1 / size)) count=$(($2 / size))
}}
page() {{
  at=$(($1 * size)); set -- $(numbers 2 $((at + 8)) 6)
  kind=$1 count=$2; part "$at" $((($3 + 1) * size))
}}
last_pages() {{
  page "$1"; [ "$kind" = 1 ] && [ "$2" -lt 8 ] && last_pages $(numbers 8 $((at + 16 * count + 8)) 8) $(($2 + 1))
}}
(
  total=$(stat -L -c %s "$f") size=$(($(numbers 4 24 4)))
  [ $(({START_BYTES} % size)) = 0 ] || exit
  part 0 $((total < {START_BYTES} ? total / size * size : {START_BYTES}))
  page $(numbers 8 $((32 + size * ($(numbers 8 $((size + 64)) 8) > $(numbers 8 64 8)))) 8)
  [ "$kind" = 2 ] && [ "$count" -le 64 ] || exit
  element=$at; set -- $(numbers 4 $((at + 16)) $((16 * count)))
  while [ $# -ge 4 ]; do
    element=$((element + 16))
    if [ "$4" = 16 ] && [ "$3" -le 7 ]; then
      case $(dd if="$f" bs=1 skip=$((element + $2)) count="$3") in
        key|meta|members) last_pages $(numbers 8 $((element + $2 + $3)) 8) 0 ;;
      esac
    fi
    shift 4
  done
) 2>/dev/null
exit 0
"""


def build_prefetch_command(path: str) -> Command:
    return Command(("sh", "-c", PRINT_PAGES, path), prints_much=True, limit_bytes=OUTPUT_BYTES_MAX, is_secret=True)


def parse_file_parts(output: bytes) -> dict[int, bytes]:
    """Return the parts by their offsets. If one is cut short, none is used."""
    parts, at = dict[int, bytes](), 0
    while header := PART_HEADER.match(output, at):
        at = header.end() + int(header[2])
        parts.setdefault(int(header[1]), output[header.end() : at])
    return parts if at == len(output) else {}


def find_file_part(parts: dict[int, bytes], offset: int, size_bytes: int) -> bytes | None:
    """Return these bytes of the file; None if no part has all of them."""
    for begin, part in parts.items():
        if begin <= offset and offset + size_bytes <= begin + len(part):
            return part[offset - begin : offset - begin + size_bytes]
    return None
