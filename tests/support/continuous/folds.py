"""Small backups and logs for folding, and a plain reading of what a snapshot contains."""

from collections.abc import Iterable

from activities.streams.snapshot_reader import check_pages, feed_examination
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.fold import Fold
from quorate.etcd.database.last_revision import ReadAt
from quorate.etcd.database.records import encode_key_value
from quorate.etcd.database.snapshot_check import SnapshotCheck, join_blobs
from quorate.etcd.database.tree_reader import TreeReader
from quorate.etcd.database.tree_writer import SnapshotWriter, build_bucket_content
from tests.fakes import database

Buckets = dict[bytes, dict[bytes, bytes]]


def ignore_progress(_: str) -> None:
    pass


def open_bytes(data: bytes) -> ReadAt:
    return lambda offset, size_bytes: data[offset : offset + size_bytes]


def build_put(revision: int, key: bytes, value: bytes = b"v", *, created: int = 0, version: int = 1, lease: int = 0):
    """The name and the value of a record in the bucket `key`."""
    return database.key(revision), encode_key_value(key, created or revision, revision, version, lease, value)


def build_tombstone(revision: int, key: bytes):
    return database.key(revision, tombstone=True), database.key_value(key, None)


def build_transaction(revision: int, *changes: Change, leases: tuple[tuple[int, int], ...] = ()) -> Transaction:
    return Transaction(revision, changes, 0.0, 0.0, leases)


def write_snapshot(buckets: Buckets, page_bytes: int = 4096) -> bytes:
    contents = {name: build_bucket_content(elements) for name, elements in buckets.items()}
    return b"".join(SnapshotWriter(page_bytes, contents).write_chunks())


def read_buckets(snapshot: bytes) -> Buckets:
    reader = TreeReader(open_bytes(snapshot))
    return {name: reader.read_elements(bucket) for name, bucket in reader.read_buckets().items()}


def fold_in_memory(backup: bytes, log: Iterable[Transaction], revision: int) -> bytes:
    """Fold, and assert that the result passes the checks of any snapshot."""
    fold = Fold(open_bytes(backup), lambda: iter(log), revision, ignore_progress)
    snapshot = b"".join(fold.read_chunks())
    assert (len(snapshot), check_snapshot(snapshot)) == (fold.size_bytes, revision)
    return snapshot


def check_snapshot(snapshot: bytes) -> int:
    """Check the sha256 and every page as for a backup, and return the revision."""
    check = SnapshotCheck()
    pages = check_pages(feed_examination(join_blobs([snapshot]), check))
    revision = check.facts().revision
    assert pages.end(check.usage).free == 0
    return revision
