"""Fold a backup and the changes after it into an ordinary snapshot: what etcd's own compaction would leave.

The result has the last record of each live key, and marks the moment as compacted. So a read or a watch before the
moment fails, and does not return half of the history. The record of a bump stays if the moment is its revision;
without it, a second bump would start from the revision before the first one.

A watch shows neither users, roles, members and alarms nor the end of a lease. So these stay as in the backup. A
lease that was revoked later has no keys, and expires by itself.
"""

from array import array
from collections.abc import Container, Iterable, Iterator
from heapq import merge
from operator import itemgetter
from typing import Protocol

from quorate.continuous.changes import TransactionReader
from quorate.continuous.fold_index import (
    ENTRY,
    KEY_BUCKET,
    LEASE_BUCKET,
    META_BUCKET,
    KeyIndex,
    pack_change,
    read_revisions,
)
from quorate.continuous.key_table import KeyRow, KeyTable
from quorate.converge import Heartbeat
from quorate.database.last_revision import ReadAt
from quorate.database.page_reader import COMPACTION_KEYS
from quorate.database.records import (
    RecordNames,
    decode_key_value,
    encode_key_value,
    encode_lease,
    encode_lease_name,
    encode_record_name,
    measure_key_value,
)
from quorate.database.tree_writer import BucketContent, SnapshotWriter, build_bucket_content
from quorate.errors import Corrupt
from quorate.etcd.transactions import StoredRecord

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
