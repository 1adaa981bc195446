"""Fold a backup and the changes after it into an ordinary snapshot: what etcd's own compaction would leave."""

from array import array
from bisect import bisect_left
from collections.abc import Iterator
from itertools import chain, islice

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
from quorate.converge import Heartbeat
from quorate.database.last_revision import ReadAt
from quorate.database.page_reader import COMPACTION_KEYS
from quorate.database.records import (
    TOMBSTONE_MARK,
    encode_key_value,
    encode_lease,
    encode_lease_name,
    encode_record_name,
    measure_key_value,
)
from quorate.database.tree_writer import BucketContent, SnapshotWriter, build_bucket_content
from quorate.errors import Corrupt

SHORTEST_LEASE_S = 1  # etcd raises it to its own minimum, which follows from the election timeout


class Fold:
    """The snapshot of one revision. It is checked when it is made, and written anew by each `read_chunks`.

    `read` reads the backup. The same backup and the same changes always give the same bytes.
    """

    def __init__(self, read: ReadAt, read_transactions: TransactionReader, revision: int, tick: Heartbeat) -> None:
        index = KeyIndex(read, tick)
        index.apply_log(read_transactions, revision)
        self.revision = revision
        self.backup_revision = index.backup_revision
        self._read = read
        self._read_transactions = read_transactions
        self._tick = tick
        # The records of the last revision stay even if they are tombstones: etcdutl takes the revision from them.
        entries = index.live
        for key, entry in index.deleted.items():
            entries.setdefault(key, entry)
        self._keys = sorted(entries, key=entries.__getitem__)
        self._entries = [entries[key] for key in self._keys]
        entries.clear()
        tick(f"arranging {len(self._keys):,} keys")
        self._writer = SnapshotWriter(index.page_bytes, self._build_buckets(index))
        self.size_bytes = self._writer.size_bytes

    def read_chunks(self) -> Iterator[bytes]:
        """Yield the snapshot. Corrupt is raised before the last chunk if the log has changed since it was checked."""
        written_bytes = 0
        for chunk in self._writer.write_chunks():
            written_bytes += len(chunk)
            self._tick(f"{written_bytes >> 20} of {self.size_bytes >> 20} MiB folded")
            yield chunk

    def list_keys(self) -> Iterator[bytes]:
        """List the live keys, in the order in which they were last written."""
        return (key for key, entry in zip(self._keys, self._entries, strict=True) if ENTRY.unpack(entry)[3])

    def count_keys(self, prefix: bytes = b"") -> int:
        return sum(key.startswith(prefix) for key in self.list_keys())

    def _build_buckets(self, index: KeyIndex) -> dict[bytes, BucketContent]:
        names, sizes, leases = [], array("Q"), set()
        for key, entry in zip(self._keys, self._entries, strict=True):
            revision, position, create_revision, version, lease, size, offset = ENTRY.unpack(entry)
            name = encode_record_name(revision, position)
            names.append(name + TOMBSTONE_MARK if key and not version else name)
            sizes.append(
                size if offset else measure_key_value(len(key), create_revision, revision, version, lease, size)
            )
            leases.add(lease)
        others = index.other_buckets
        others[META_BUCKET] |= dict.fromkeys(COMPACTION_KEYS, encode_record_name(self.revision))
        for lease in leases - {0}:  # a key whose lease is missing would never expire
            granted_s = max(index.granted_s.get(lease, 0), SHORTEST_LEASE_S)
            others.setdefault(LEASE_BUCKET, {}).setdefault(encode_lease_name(lease), encode_lease(lease, granted_s))
        return {
            KEY_BUCKET: BucketContent(names, sizes, self._read_records, index.sequences[KEY_BUCKET]),
            **{name: build_bucket_content(each, index.sequences.get(name, 0)) for name, each in others.items()},
        }

    def _read_records(self) -> Iterator[bytes]:
        first_of_log = bisect_left(self._entries, ENTRY.pack(self.backup_revision + 1, 0, 0, 0, 0, 0, 0))
        return chain(self._read_backup_records(first_of_log), self._read_log_records(first_of_log))

    def _read_backup_records(self, count: int) -> Iterator[bytes]:
        for entry in islice(self._entries, count):
            size, offset = ENTRY.unpack(entry)[5:]
            yield self._read(offset, size)

    def _read_log_records(self, first: int) -> Iterator[bytes]:
        """Read the log a second time, for the values of the changes that stay."""
        transactions = read_revisions(self._read_transactions, self.backup_revision, self.revision, self._tick)
        transaction = None
        for key, entry in islice(zip(self._keys, self._entries, strict=True), first, None):
            revision, position, create_revision, version, lease, _, _ = ENTRY.unpack(entry)
            while transaction is None or transaction.revision < revision:
                transaction = next(transactions)
            change = transaction.changes[position] if position < len(transaction.changes) else None
            if change is None or change.key != key or pack_change(change, revision, position) != entry:
                raise Corrupt(f"revision {revision} of the change log has changed while it was folded")
            yield encode_key_value(key, create_revision, revision, version, lease, change.value)
        next(transactions, None)  # the last revision always has a record; this lets the reader run its last checks
