"""List a cluster's part of a store, merge the lists of several stores, and tell what one has not received yet."""

from collections import ChainMap
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate.backup.catalogue import BackupIndex, Manifest, age
from quorate.backup.marks import UNMARKED, MarkState
from quorate.ports import ObjectStore, StoredObject

# Merge the indexes of one cluster's backups in several stores.


def merge_indexes(indexes: Sequence[BackupIndex]) -> BackupIndex:
    """Return every backup once. Where the stores differ about a manifest, the earlier store counts."""
    if len(indexes) == 1:
        return indexes[0]
    manifests: dict[str, Manifest] = {}
    for each in (each for index in indexes for each in index.manifests):
        manifests.setdefault(each.directory, each)
    directories = {directory for index in indexes for directory in index.marks}
    states = [{**{each.directory: UNMARKED for each in index.manifests}, **index.marks} for index in indexes]
    readable = {each.manifest_key for each in manifests.values()}
    return BackupIndex(
        manifests=tuple(sorted(manifests.values(), key=age)),
        damaged=join_reasons(indexes, lambda index: dict(index.damaged)),
        marks={each: merge_marks([found[each] for found in states if each in found]) for each in directories},
        archived=join_reasons(indexes, lambda index: {k: v for k, v in index.archived.items() if k not in readable}),
        unsigned=join_reasons(indexes, lambda index: dict(index.unsigned)),
    )


def merge_distrust(judged: Sequence[tuple[BackupIndex, Mapping[str, str]]]) -> dict[str, str]:
    """Return by id why a backup is untrusted, as judged in the store whose manifest counts."""
    reasons = {
        each.id: untrusted.get(each.id, "") for index, untrusted in reversed(judged) for each in index.manifests
    }
    return {id_: reason for id_, reason in reasons.items() if reason}


def describe_unread_store(name: str, reason: str) -> str:
    return f"The store {name} cannot be read, and may have newer data: {reason}"


def join_reasons(indexes: Sequence[BackupIndex], read: Callable[[BackupIndex], dict[str, str]]) -> dict[str, str]:
    return dict(ChainMap(*map(read, indexes)))


def merge_marks(states: Sequence[MarkState]) -> MarkState:
    """Merge the marks of one backup.

    A quarantine in one store counts for all, because the copies have the same bytes unless a store has damaged them.
    It ends when a copy in another store is verified later.
    """
    verified = max((each.verified for each in states if each.verified and not each.quarantined), default=None)
    quarantined = max((each.quarantined for each in states if each.quarantined), default=None)
    return MarkState(
        verified=max((each.verified for each in states if each.verified), default=None),
        restored=max((each.restored for each in states if each.restored), default=None),
        quarantined=None if quarantined and verified and verified > quarantined else quarantined,
        protected=any(each.protected for each in states),
        released=all(each.released for each in states),
        pruned=all(each.pruned for each in states),
        archived=all(each.archived for each in states),
        bundle_damaged=any(each.bundle_damaged for each in states),
    )


# List a cluster's part of a store without the records of its operations, of which there may be years.


def list_cluster_objects(store: ObjectStore, cluster: str) -> tuple[StoredObject, ...]:
    """List the backups of a cluster and the records of its restores, sorted."""
    records = f"{cluster}/operations/"
    found = (*store.ls(f"{cluster}/", skip=records), *store.ls(f"{records}restore-"))
    return tuple(sorted(found, key=lambda each: each.key))


def list_hidden_objects(store: ObjectStore, cluster: str) -> tuple[str, ...]:
    """List the keys of backups and of records of restores that were deleted by name, sorted."""
    records = f"{cluster}/operations/"
    return tuple(
        sorted((*store.list_hidden_keys(f"{cluster}/", skip=records), *store.list_hidden_keys(f"{records}restore-")))
    )


# What the daemon has not delivered to a store yet. In a listing, a pruned backup would look the same.

COPY_STEP_S = 600.0  # for this long, the backup itself is expected to make its copies


@dataclass(frozen=True, slots=True)
class UndeliveredBackup:
    """A backup that one store lacks in whole or in part. It is recorded before its manifest exists anywhere."""

    cluster: str
    store: str  # its name in the inventory
    snapshot: str
    directory: str
    manifest_sha256: str
    since: float
    is_locked: bool = False  # the copy gets the lock of the policy
    error: str = ""  # of the last try; "" before the first one has ended
    held_reason: str = ""  # why it must not be copied, such as a quarantine
    due_at: float = 0.0  # of the next try
    is_protected: bool = False  # the store has missed the mark `protected`, so its retention keeps the backup


@dataclass(frozen=True, slots=True)
class UndeliveredLog:
    """The place after which one store may lack a part of the change log.

    It exists for each store all the time, and is moved on only after a delivery. So a killed daemon forgets nothing.
    """

    cluster: str
    store: str
    chain: str
    revision: int
    since: float = 0.0  # of the first failure
    error: str = ""  # "" if nothing is known to be missing


@dataclass(frozen=True, slots=True)
class StoreGap:
    """What one store is known to lack."""

    store: str
    snapshots: tuple[str, ...]  # the oldest first
    log_revision: int | None  # the change log is incomplete after this revision
    since: float
    error: str

    def describe(self) -> str:
        count = len(self.snapshots)
        backups = f"the backup {self.snapshots[0]}" if count == 1 else f"{count} backups"
        log = f"the change log after revision {self.log_revision}"
        parts = [backups] * bool(count) + [log] * (self.log_revision is not None)
        return f"the store {self.store} lacks {' and '.join(parts)}"


def list_store_gaps(
    stores: Iterable[str], backups: Iterable[UndeliveredBackup], logs: Iterable[UndeliveredLog], now: float
) -> tuple[StoreGap, ...]:
    """List the gaps of these stores. A copy that is still under way is none, and neither is one that is held."""
    missing = [each for each in backups if not each.held_reason and (each.error or now - each.since > COPY_STEP_S)]
    failed_logs, gaps = {each.store: each for each in logs if each.error}, []
    for store in stores:
        own, log = sorted((each for each in missing if each.store == store), key=get_time), failed_logs.get(store)
        records: list[UndeliveredBackup | UndeliveredLog] = [*own, log] if log else [*own]
        if records:
            error = next((each.error for each in reversed(records) if each.error), "the copy has not ended")
            snapshots = tuple(each.snapshot for each in own)
            gaps.append(StoreGap(store, snapshots, log.revision if log else None, min(map(get_time, records)), error))
    return tuple(gaps)


def is_log_stranded(stores: Collection[str], unread_stores: Collection[str], gaps: Iterable[StoreGap]) -> bool:
    """Tell whether only silent stores have the whole change log, so that no restore could reach its end now."""
    incomplete = {each.store for each in gaps if each.log_revision is not None}
    return bool(incomplete and unread_stores) and all(each in incomplete or each in unread_stores for each in stores)


def get_time(record: UndeliveredBackup | UndeliveredLog) -> float:
    return record.since
