"""The writes of a cluster as the change log holds them, and a moment of that log."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from quorate.etcd.routine_keys import is_heartbeat_key


# Nothing changes a Change or a Transaction. They are not frozen, because a fold builds millions of them, and a
# frozen dataclass is several times slower to build.
@dataclass(slots=True, unsafe_hash=True)
class Change:
    """One put or one deletion of a key, with the fields of etcd's `KeyValue`. A deletion has only its key."""

    key: bytes
    value: bytes = b""
    create_revision: int = 0
    version: int = 0  # 1 for a new key, and one more with each put
    lease: int = 0

    @property
    def is_deletion(self) -> bool:
        return self.version == 0


@dataclass(slots=True, unsafe_hash=True)
class Transaction:
    """All changes of one revision, in etcd's order.

    etcd records no times. The revision was written after `not_before` and before `not_after`, in seconds since 1970
    by the daemon's clock. The two are close while the follower is up to date, and far apart while it catches up.
    """

    revision: int
    changes: tuple[Change, ...]
    not_before: float
    not_after: float
    leases: tuple[tuple[int, int], ...] = ()  # id and granted seconds of each lease that the follower had not seen
    bumped_from: int = 0  # a restore has raised this revision to `revision`; no segment stores such a transaction


def has_only_heartbeats(changes: tuple[Change, ...]) -> bool:
    return all(is_heartbeat_key(change.key) for change in changes)


@dataclass(frozen=True, slots=True)
class KeyTotals:
    """The keys that a chain has created and deleted, heartbeats aside. `created_bytes` has names and first values."""

    created: int = 0
    deleted: int = 0
    created_bytes: int = 0

    def add_changes(self, changes: Iterable[Change]) -> KeyTotals:
        created, deleted, created_bytes = self.created, self.deleted, self.created_bytes
        for change in changes:
            if change.version > 1 or is_heartbeat_key(change.key):
                continue
            if change.version:
                created += 1
                created_bytes += len(change.key) + len(change.value)
            else:
                deleted += 1
        is_same = created == self.created and deleted == self.deleted
        return self if is_same else KeyTotals(created, deleted, created_bytes)

    def subtract(self, earlier: KeyTotals) -> KeyTotals:
        return KeyTotals(
            self.created - earlier.created, self.deleted - earlier.deleted, self.created_bytes - earlier.created_bytes
        )


# Reads the transactions after a backup up to a moment, in order. Each call begins again, so that none is kept.
TransactionReader = Callable[[], Iterator[Transaction]]


@dataclass(frozen=True, slots=True)
class Moment:
    """A revision that can be restored: a backup, and the changes of one chain after it."""

    backup: str  # the id of the backup that the changes are folded into
    chain: str
    revision: int
    chain_hash: str  # over the changes of the chain up to the revision; merging segments keeps it
    not_before: float  # as in the transaction of the revision
    not_after: float


# The state that a restore has put onto the members. It is the base of the next chain, until that has a backup.

AWAITED_S = 600.0


@dataclass(frozen=True, slots=True)
class RestoredState:
    """The data of `revision`, which the cluster serves as `base_revision`."""

    operation: str
    backup: str  # "" if the data was in no backup; the chain then has no base until its first one
    chain: str  # whose changes were folded into the backup; "" if none were
    revision: int
    base_revision: int
    started_at: float  # the restored cluster has no older write
    noted_at: float
    is_admitted: bool  # clients may write, so no rollback follows

    def is_awaited(self, now: float) -> bool:
        """Tell whether the follower should expect the restored cluster at any moment."""
        return now - self.noted_at < AWAITED_S
