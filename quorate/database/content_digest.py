"""A digest of the content of etcd's database that does not depend on the layout of its pages.

The content digest is the sum, modulo 2^256, of `sha256(length ‖ key ‖ value)` over every record of etcd's bucket
`key`. Key and value are the bytes of the record: a revision (17 bytes, 18 on a tombstone), and a `mvccpb.KeyValue`.
The length is that of the key, in 8 bytes, big-endian. The sum is written as 64 hexadecimal digits.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice

from quorate.kubernetes.storage_names import REGISTRY_PREFIX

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
