"""Read a backup or a moment of the change log as an ordinary snapshot, and prove the log between two backups."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from activities.continuous.change_log import ChangeLog
from activities.continuous.fold_file import check_fold_room, open_backup_copy, open_database_copy, open_value_cache
from activities.streams.pipeline import check_before_last, drain_stream
from activities.streams.snapshot_reader import check_pages, feed_examination, read_snapshot
from quorate.backup.catalogue import Manifest
from quorate.backup.signers import TrustedSigners
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt
from quorate.continuous.changes import Moment, TransactionReader
from quorate.continuous.fold import Fold, collect_live_records, describe_differences
from quorate.continuous.fold_index import KeyIndex
from quorate.etcd.database.snapshot_check import SnapshotCheck
from quorate.ports import Cipher, ObjectStore


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """The snapshot of a backup, as etcd sent it."""

    manifest: Manifest
    read_chunks: Callable[[], Iterator[bytes]]

    @property
    def size_bytes(self) -> int:
        return self.manifest.size_bytes


class FoldedSnapshot:
    """The snapshot of a moment. Each reading folds it anew, and gives the same bytes."""

    def __init__(self, backup: Manifest, fold: Fold) -> None:
        self._backup, self._fold = backup, fold
        self._manifest: Manifest | None = None
        self.size_bytes = fold.size_bytes  # known without a reading

    @property
    def manifest(self) -> Manifest:
        """The backup's manifest, with the revision, size, hashes and key counts of the folded snapshot.

        The hashes are known after one complete reading, so read the chunks first if you need both.
        """
        if self._manifest is None:
            drain_stream(self.read_chunks())
        assert self._manifest
        return self._manifest

    def read_chunks(self) -> Iterator[bytes]:
        """Yield the snapshot. Corrupt is raised before the last chunk unless it is one of the moment's revision."""
        examination = SnapshotCheck(self._fold.revision)
        pieces = feed_examination(self._fold.read_database(), examination)
        yield from check_before_last(pieces, lambda: self._note_properties(examination))
        yield bytes.fromhex(self.manifest.db_sha256)

    def check_pages(self) -> None:
        """Check every page and record, as the verification of a backup does."""
        examination = SnapshotCheck(self._fold.revision)
        pages = check_pages(feed_examination(self._fold.read_database(), examination))
        self._note_properties(examination)
        pages.end(examination.usage)

    def _note_properties(self, examination: SnapshotCheck) -> None:
        examination.feed(examination.compute_trailer())
        found = examination.facts()
        if found.revision != self._fold.revision:
            raise Corrupt(f"the folded snapshot has revision {found.revision}, not {self._fold.revision}")
        self._manifest = self._backup.model_copy(
            update={
                "revision": found.revision,
                "size_bytes": found.size_bytes,
                "sha256": found.sha256,
                "db_sha256": found.db_sha256,
                "keys": {prefix: self._fold.count_keys(prefix.encode()) for prefix in {"": 0, **self._backup.keys}},
                "live": {},
                "hash_kv": None,
                "content": None,
                "pages": None,
            }
        )


@contextmanager
def open_snapshot(
    store: ObjectStore,
    cipher: Cipher,
    backup: Manifest,
    identities: tuple[str, ...],
    moment: Moment | None,
    *,
    signers: TrustedSigners,
    directory: Path,
    tick: Heartbeat,
) -> Iterator[StoredSnapshot | FoldedSnapshot]:
    """Open the snapshot of a moment, or that of the backup if there is no moment or no change since the backup.

    Raise Corrupt if the backup or the log is damaged, and NoSpace if `directory` has no room for the backup.
    """
    stored = StoredSnapshot(backup, lambda: read_snapshot(store, cipher, backup, identities))
    if moment is None or moment.revision == backup.revision:
        yield stored
        return
    check_fold_room(directory, backup.size_bytes)
    log = open_log_for_reading(store, backup.cluster, cipher, signers.add_signer(backup.signature), identities)
    read_transactions = log.build_reader(moment, backup.revision)
    with open_fold(stored.read_chunks(), read_transactions, moment.revision, directory=directory, tick=tick) as fold:
        yield FoldedSnapshot(backup, fold)


def open_log_for_reading(
    store: ObjectStore, cluster: str, cipher: Cipher, signers: TrustedSigners, identities: tuple[str, ...]
) -> ChangeLog:
    """Open the change log without a signing key."""
    return ChangeLog(store, cluster, cipher, signers, _refuse_signing, identities=identities)


def _refuse_signing() -> NoReturn:
    raise AssertionError("this change log was opened for reading")


# Make the snapshot of a moment out of the chunks of a backup and the change log.

__all__ = ["Fold", "check_fold_room", "open_fold"]


@contextmanager
def open_fold(
    backup: Iterable[bytes], read_transactions: TransactionReader, revision: int, *, directory: Path, tick: Heartbeat
) -> Iterator[Fold]:
    """Read and check the backup and the log. Inside the block, the snapshot can be read any number of times.

    Raise Corrupt if either is damaged or they do not fit together, BadInput if the revision is earlier than the
    backup, and NoSpace if the directory has no room for a copy of the backup. The reader of the backup has to
    test its size and its sha256, as `read_snapshot` does.
    """
    with open_database_copy(backup, directory, tick) as copy, open_value_cache(directory) as cache:
        yield Fold(copy.read, read_transactions, revision, tick, cache)


# Prove the change log between two full backups. No folded snapshot is written, and the log is read once.


def prove_log(
    earlier_backup: Iterable[bytes],
    read_transactions: TransactionReader,
    later_backup: Iterable[bytes],
    *,
    directory: Path,
    tick: Heartbeat,
) -> tuple[str, ...]:
    """Describe how the earlier backup with the log differs from the later backup; empty if the log is right.

    A log that is damaged or does not fit the earlier backup is a difference. A damaged backup says nothing about the
    log, and raises Corrupt. The directory holds one backup at a time.
    """
    actual = collect_live_records(index_backup(later_backup, directory, tick))
    index = index_backup(earlier_backup, directory, tick)
    try:
        index.apply_log(read_transactions, actual.revision)
    except Corrupt as error:
        return (str(error),)
    return describe_differences(collect_live_records(index), actual)


def index_backup(backup: Iterable[bytes], directory: Path, tick: Heartbeat) -> KeyIndex:
    with open_backup_copy(backup, directory, tick) as copy:
        return KeyIndex(copy.read, tick, hash_values=True)
