"""What the daemon has not delivered to a store yet. In a listing, a pruned backup would look the same."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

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
