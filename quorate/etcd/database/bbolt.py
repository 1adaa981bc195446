"""The bbolt file format, as far as etcd's snapshots need it, and a digest of a database's content."""

import re
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, pairwise

from quorate.common.errors import Corrupt
from quorate.kubernetes.kinds import REGISTRY_PREFIX

BBOLT_MAGIC = 0xED0CDAED
PAGE_SIZES = frozenset(1 << n for n in range(10, 17))
DB_BYTES_MAX = 1 << 40  # far above etcd's recommended 8 GiB; a damaged header must not make Quorate reserve memory
RUN_BYTES_MAX = 1 << 28  # of one page with its overflow, for the same reason
META_PAGES = 2
HEADER_BYTES = ELEMENT_BYTES = 16
BRANCH_PAGE, LEAF_PAGE, FREELIST_PAGE = 1, 2, 0x10
BUCKET_FLAG = 1
OUTSIDE_ERROR, ORDER_ERROR = "an element points outside of it", "its keys are out of order"

PAGE_HEADER = struct.Struct("<QHHI")  # id, flags, count, overflow
META_HEADER = struct.Struct(
    "<IIIIQQQQQQ"
)  # magic, version, page size, flags, root, seq, freelist, high water, txid, sum
BRANCH_ELEMENT = struct.Struct("<IIQ")  # position, key size, page
LEAF_ELEMENT = struct.Struct("<IIII")  # flags, position, key size, value size
BUCKET_HEADER = struct.Struct("<QQ")  # root, sequence


@dataclass(frozen=True, slots=True)
class MetaPage:
    page_bytes: int
    root: int
    freelist: int  # beyond all pages if the file has no free list
    pages: int  # the high-water mark: the database has no page beyond it
    txid: int

    @property
    def db_bytes(self) -> int:
        return self.page_bytes * self.pages


def read_meta_page(start: bytes) -> MetaPage:
    """Read the newer of the two meta pages from the first bytes of the file; damaged ones are ignored."""
    metas = [found for page_bytes in (0, *sorted(PAGE_SIZES)) if (found := _read_meta_at(start, page_bytes))]
    if not metas:
        raise Corrupt(
            "both meta pages of the database are damaged: this is not a bbolt file, or its start is damaged"
        )
    return max(metas, key=lambda each: each.txid)


def _read_meta_at(start: bytes, offset: int) -> MetaPage | None:
    at = offset + HEADER_BYTES
    if len(start) < at + META_HEADER.size:
        return None
    magic, version, page_bytes, _, root, _, freelist, pages, txid, checksum = META_HEADER.unpack_from(start, at)
    if (
        (magic, version) != (BBOLT_MAGIC, 2)
        or checksum != hash_fnv64a(start[at : at + 56])
        or page_bytes not in PAGE_SIZES
    ):
        return None
    if offset not in (0, page_bytes) or not root < pages or page_bytes * pages > DB_BYTES_MAX:
        return None
    return MetaPage(page_bytes, root, freelist, pages, txid)


def hash_fnv64a(data: bytes) -> int:
    digest = 0xCBF29CE484222325
    for byte in data:
        digest = (digest ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return digest


def read_leaf_elements(page: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Read key and value of every element of a leaf page; elements that point outside the page are skipped."""
    if len(page) < HEADER_BYTES:
        return
    _, _, count, _ = PAGE_HEADER.unpack_from(page)
    for at in range(HEADER_BYTES, min(HEADER_BYTES + 16 * count, len(page) - 15), 16):
        _, position, key_bytes, value_bytes = LEAF_ELEMENT.unpack_from(page, at)
        key, end = at + position, at + position + key_bytes + value_bytes
        if end <= len(page):
            yield page[key : key + key_bytes], page[key + key_bytes : end]


def read_bucket_root(bucket: bytes) -> tuple[int, bytes]:
    """Return the root page of a bucket, or 0 and the page that is stored inside the bucket."""
    root, _ = BUCKET_HEADER.unpack_from(bucket)
    return root, b"" if root else bucket[BUCKET_HEADER.size :]


def read_element_table(data: bytes, page: int, count: int, end: int) -> memoryview:
    """Return the element table of the page at this offset."""
    first, behind = page + HEADER_BYTES, page + HEADER_BYTES + ELEMENT_BYTES * count
    if behind > end:
        raise Corrupt("its elements do not fit into the page")
    return memoryview(data)[first:behind]


def read_page_keys(flags: int, data: bytes, page: int, count: int, end: int) -> list[bytes]:
    """Read the keys of the page at this offset.

    Raise Corrupt if an element points outside the page or the keys are out of order.
    """
    rows = read_element_table(data, page, count, end)
    if flags == BRANCH_PAGE:
        spans = [(position, key_bytes, 0) for position, key_bytes, _ in BRANCH_ELEMENT.iter_unpack(rows)]
    else:
        spans = [each[1:] for each in LEAF_ELEMENT.iter_unpack(rows)]
    keys = list[bytes]()
    for at, (position, key_bytes, value_bytes) in enumerate(spans):
        key = page + HEADER_BYTES + ELEMENT_BYTES * at + position
        if key + key_bytes + value_bytes > end:
            raise Corrupt(OUTSIDE_ERROR)
        keys.append(data[key : key + key_bytes])
    if any(before >= after for before, after in pairwise(keys)):
        raise Corrupt(ORDER_ERROR)
    return keys


def is_page_torn(flags: int, count: int, data: bytes, page: int, end: int) -> bool:
    """Whether the page's last element points outside the page.

    If only the beginning of the page has been read, only that is checked.
    """
    last = page + HEADER_BYTES + ELEMENT_BYTES * (count - 1)
    if not count or last + ELEMENT_BYTES > min(end, len(data)):
        return last + ELEMENT_BYTES > end
    if flags == BRANCH_PAGE:
        position, key_bytes, _ = BRANCH_ELEMENT.unpack_from(data, last)
        return bool(last + position + key_bytes > end)
    _, position, key_bytes, value_bytes = LEAF_ELEMENT.unpack_from(data, last)
    return bool(last + position + key_bytes + value_bytes > end)


# A digest of the content of etcd's database that does not depend on the layout of its pages.
#
# The content digest is the sum, modulo 2^256, of `sha256(length ‖ key ‖ value)` over every record of etcd's bucket
# `key`. Key and value are the bytes of the record: a revision (17 bytes, 18 on a tombstone), and a `mvccpb.KeyValue`.
# The length is that of the key, in 8 bytes, big-endian. The sum is written as 64 hexadecimal digits.

DIGEST_MODULUS = 1 << 256
PREFIXES_MAX = 40  # number of prefixes that are listed
COUNTED_MAX = 1000  # number of prefixes that are counted separately
OTHER_PREFIXES = "…"
UNLISTED_PREFIXES = (OTHER_PREFIXES, REGISTRY_PREFIX + OTHER_PREFIXES)  # stand for those beyond a limit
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


def select_largest_prefixes(counts: Mapping[str, int]) -> tuple[str, ...]:
    """Select the prefixes with the most records, sorted by name; the others are reported as one."""
    listed = (prefix for prefix in counts if prefix not in UNLISTED_PREFIXES)
    by_count = sorted(listed, key=lambda prefix: (-counts[prefix], prefix))
    return tuple(sorted(by_count[:PREFIXES_MAX]))


def decode_prefix(prefix: bytes) -> str:
    return prefix.decode(errors="backslashreplace")


def build_database_content(total: int, records: Mapping[bytes, int]) -> DatabaseContent:
    """Build the content from the sum of all digests, and the records of each prefix in the order of the file.

    Only the first prefixes can be listed. Earlier releases verify that a manifest lists exactly these.
    """
    counts = {decode_prefix(prefix): count for prefix, count in islice(records.items(), COUNTED_MAX)}
    largest = {prefix: counts[prefix] for prefix in select_largest_prefixes(counts)}
    rest = sum(records.values()) - sum(largest.values())
    return DatabaseContent(
        f"{total % DIGEST_MODULUS:064x}", sum(records.values()), largest | ({OTHER_PREFIXES: rest} if rest else {})
    )
