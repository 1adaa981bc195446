"""Fold a backup and later changes into the snapshot that etcd's compaction would leave, and compare databases.

The result has the last record of each live key, and marks the moment as compacted. So a read or a watch before the
moment fails, and does not return half of the history. The record of a bump stays if the moment is its revision;
without it, a second bump would start from the revision before the first one.

A watch shows neither users, roles, members and alarms nor the end of a lease. So these stay as in the backup. A
lease that was revoked later has no keys, and expires by itself.
"""

from array import array
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass
from heapq import merge, nsmallest
from itertools import zip_longest
from operator import itemgetter
from typing import Protocol

from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt
from quorate.continuous.changes import TransactionReader
from quorate.continuous.fold_index import (
    ENTRY,
    KEY_BUCKET,
    LEASE_BUCKET,
    META_BUCKET,
    KeyIndex,
    KeyRow,
    KeyRows,
    KeyTable,
    format_key,
    pack_change,
    read_revisions,
)
from quorate.etcd.database.last_revision import ReadAt
from quorate.etcd.database.page_reader import COMPACTION_KEYS
from quorate.etcd.database.records import (
    RecordNames,
    decode_key_value,
    encode_key_value,
    encode_lease,
    encode_lease_name,
    encode_record_name,
    measure_key_value,
)
from quorate.etcd.database.tree_writer import BucketContent, SnapshotWriter, build_bucket_content
from quorate.etcd.key_ranges import StoredRecord

SHORTEST_LEASE_S = 1  # etcd raises it to its own minimum, which follows from the election timeout
ENTRY_OF = itemgetter(1)


class ValueCache(Protocol):
    """A cache for the values of the log. While it has room, the log need not be read a second time."""

    def keep_value(self, value: bytes) -> int:
        """Return the offset of the value. From the first value that has no room on, return 0."""

    def finish(self) -> None:
        """Make the values readable. No value is added afterwards."""

    def read(self, offset: int, size_bytes: int) -> bytes: ...


class Fold:
    """The snapshot of one revision. It is checked when it is made, and written anew by each `read_chunks`.

    `read` reads the backup. The same backup and the same changes always give the same bytes.
    """

    def __init__(
        self,
        read: ReadAt,
        read_transactions: TransactionReader,
        revision: int,
        tick: Heartbeat,
        cache: ValueCache | None = None,
    ) -> None:
        index = KeyIndex(read, tick)
        index.apply_log(read_transactions, revision, cache.keep_value if cache else lambda _: 0)
        if cache:
            cache.finish()
        self.revision = revision
        self.backup_revision = index.backup_revision
        self._read = read
        self._read_transactions = read_transactions
        self._tick = tick
        self._cache = cache
        # The records of the last revision stay even if they are tombstones: etcdutl takes the revision from them.
        self._tombstones = sorted((each for each in index.deleted.items() if each[0] not in index.live), key=ENTRY_OF)
        self._live, index.live = index.live.rows, KeyTable()  # the rest of the table makes room for the writer
        tick(f"arranging {len(self._live):,} keys")
        self._writer = SnapshotWriter(index.page_bytes, self._build_buckets(index))
        self.size_bytes = self._writer.size_bytes

    def read_chunks(self) -> Iterator[bytes]:
        """Yield the snapshot. Corrupt is raised before the last chunk if the log has changed since it was checked."""
        return self._report_progress(self._writer.write_chunks())

    def read_database(self) -> Iterator[bytes]:
        """Yield the snapshot without the sha256 at its end."""
        return self._report_progress(self._writer.write_database())

    def _report_progress(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        written_bytes = 0
        for chunk in chunks:
            written_bytes += len(chunk)
            self._tick(f"{written_bytes >> 20} of {self.size_bytes >> 20} MiB folded")
            yield chunk

    def list_keys(self) -> Iterator[bytes]:
        """List the live keys, in the order in which they were last written."""
        return (key for key, _ in self._live)

    def read_records(self, keys: Iterable[bytes]) -> dict[bytes, StoredRecord]:
        """Read those of the keys that are live."""
        records = dict[bytes, StoredRecord]()
        for data in self._read_records(frozenset(keys)):
            key, create_revision, revision, version, lease, start, stop = decode_key_value(data)
            if version:
                records[key] = StoredRecord(data[start:stop], revision, create_revision, lease)
        return records

    def count_keys(self, prefix: bytes = b"") -> int:
        return sum(key.startswith(prefix) for key in self.list_keys()) if prefix else len(self._live)

    def _list_rows(self) -> Iterator[KeyRow]:
        return merge(self._live, self._tombstones, key=ENTRY_OF) if self._tombstones else iter(self._live)

    def _build_buckets(self, index: KeyIndex) -> dict[bytes, BucketContent]:
        names, sizes, leases = RecordNames(), array("I"), set()
        for key, entry in self._list_rows():
            revision, position, create_revision, version, lease, size, _ = ENTRY.unpack(entry)
            names.add_name(revision, position, is_tombstone=bool(key) and not version)
            if revision > self.backup_revision:
                size = measure_key_value(len(key), create_revision, revision, version, lease, size)
            sizes.append(size)
            leases.add(lease)
        others = index.other_buckets
        others[META_BUCKET] |= dict.fromkeys(COMPACTION_KEYS, encode_record_name(self.revision))
        for lease in leases - {0}:  # a key whose lease is missing would never expire
            granted_s = max(index.granted_s.get(lease, 0), SHORTEST_LEASE_S)
            bucket, name = others.setdefault(LEASE_BUCKET, {}), encode_lease_name(lease)
            if lease in index.granted_s or name not in bucket:  # a client may have used the id again since the backup
                bucket[name] = encode_lease(lease, granted_s)
        return {
            KEY_BUCKET: BucketContent(names, sizes, self._read_records, index.sequences[KEY_BUCKET]),
            **{name: build_bucket_content(each, index.sequences.get(name, 0)) for name, each in others.items()},
        }

    def _read_records(self, only: Container[bytes] | None = None) -> Iterator[bytes]:
        """Read the records that stay. The log is read a second time only for values that the cache lacks."""
        transactions = read_revisions(self._read_transactions, self.backup_revision, self.revision, self._tick)
        transaction = None
        for key, entry in self._list_rows():
            if only is not None and key not in only:
                continue
            revision, position, create_revision, version, lease, size, offset = ENTRY.unpack(entry)
            if revision <= self.backup_revision:
                yield self._read(offset, size)
                continue
            if offset and self._cache:
                value = self._cache.read(offset, size)
            else:
                while transaction is None or transaction.revision < revision:
                    transaction = next(transactions)
                change = transaction.changes[position] if position < len(transaction.changes) else None
                if change is None or change.key != key or pack_change(change, revision, position) != entry:
                    raise Corrupt(f"revision {revision} of the change log has changed while it was folded")
                value = change.value
            yield encode_key_value(key, create_revision, revision, version, lease, value)
        if (
            transaction and only is None
        ):  # it is the last one, which always has a record; let the reader run its last checks
            next(transactions, None)


# Compare the live records of two databases, so that a full backup can prove the change log before it.

SHOWN_DIFFERENCES = 5
COMPARED_FIELDS = ("revision", "create revision", "version", "lease", "value")

ComparedFields = tuple[int, int, int, int, bytes]


@dataclass(frozen=True, slots=True)
class LiveRecords:
    """The live keys of a database at a revision, in the order of their last writes."""

    revision: int
    rows: KeyRows


def collect_live_records(index: KeyIndex) -> LiveRecords:
    """Collect the records of an index that was made with `hash_values`."""
    return LiveRecords(index.revision, index.live.rows)


def describe_differences(folded: LiveRecords, actual: LiveRecords) -> tuple[str, ...]:
    """Describe the first keys in which the log and a backup differ, by name and never with a value.

    The result is empty if the two are equal. History, compaction and the layout of the file make no difference.
    """
    if folded.revision != actual.revision:
        return (f"the change log ends at revision {folded.revision}, but the backup has revision {actual.revision}",)
    in_log, in_backup = _find_unequal_records(folded.rows, actual.rows)
    keys = in_log.keys() | in_backup.keys()
    lines = [
        f"{format_key(key)} {_explain_difference(in_log.get(key), in_backup.get(key))}"
        for key in nsmallest(SHOWN_DIFFERENCES, keys)
    ]
    if rest := len(keys) - len(lines):
        lines.append("1 more key differs" if rest == 1 else f"{rest:,} more keys differ")
    return tuple(lines)


def is_continuation(earlier: LiveRecords, later: LiveRecords) -> bool:
    """Tell whether writes after the earlier revision can have led to the later records.

    A key that was created up to that revision must have existed there, and has changed only if it is newer.
    """
    only_earlier, only_later = _find_unequal_records(earlier.rows, later.rows)
    for key, (revision, create_revision, version, _, _) in only_later.items():
        if create_revision <= earlier.revision:
            before = only_earlier.get(key)
            if not before or before[1] != create_revision or before[2] >= version or revision <= earlier.revision:
                return False
    return True


def _find_unequal_records(first: KeyRows, second: KeyRows) -> tuple[dict[bytes, ComparedFields], ...]:
    """Return the records that only one side has. Both have the same order, so only differences take memory."""
    sides: tuple[dict[bytes, ComparedFields], ...] = {}, {}
    for pair in zip_longest(first, second):
        for side, row in enumerate(pair):
            if row:
                key, fields = row[0], _unpack_compared_fields(row[1])
                if sides[1 - side].get(key) == fields:
                    del sides[1 - side][key]
                else:
                    sides[side][key] = fields
    return sides


def _explain_difference(folded: ComparedFields | None, actual: ComparedFields | None) -> str:
    if folded is None:
        return "is in the backup, but not in the change log"
    if actual is None:
        return "is in the change log, but not in the backup"
    for name, in_log, in_backup in zip(COMPARED_FIELDS, folded, actual, strict=True):
        if in_log != in_backup:
            if isinstance(in_log, bytes) or name == "lease":
                return f"has another {name} in the change log than in the backup"
            return f"has {name} {in_log} in the change log, but {in_backup!r} in the backup"
    return ""


def _unpack_compared_fields(entry: bytes) -> ComparedFields:
    revision, _, create_revision, version, lease, _, _ = ENTRY.unpack_from(entry)
    return revision, create_revision, version, lease, entry[ENTRY.size :]
