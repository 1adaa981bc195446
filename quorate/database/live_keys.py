"""Count the keys of a database at its last revision, and compute the hash that a member would answer to HashKV.

That hash is the CRC-32C of the bucket's name and of its records, in the order of their revisions. Of the records up
to the last compaction, only those of live keys count. Source in etcd: server/storage/mvcc/hash.go.

A stream has the records in another order. But a CRC is linear: the bytes of a record can be replaced by zeros and the
record's own CRC, which is computed while they pass.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from google_crc32c import extend as extend_crc

from quorate.database.content_digest import OTHER_PREFIXES, decode_prefix, select_largest_prefixes
from quorate.database.page_reader import Compaction
from quorate.kubernetes.storage_names import REGISTRY_PREFIX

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
