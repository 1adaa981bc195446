"""Find the last revision before the deletion of a namespace or of one object began.

Kubernetes deletes in two steps. A put marks the object as terminating, and its key is deleted when the controllers
have removed what belongs to it. So the deletion begins with that put.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import ObjectKey, is_encrypted, parse_object_key, read_deletion_time

MARK_LATE_S = 60.0  # a put that follows its deletionTimestamp by more is not the put that has set it
ENCRYPTED_PAUSE_S = 600.0  # the puts of a namespace's deletion are closer to each other than this


@dataclass(frozen=True, slots=True)
class DeletionTarget:
    """A namespace, or one object. `kind` is a word of kubectl; a cluster-scoped object has no namespace."""

    namespace: str = ""
    kind: str = ""
    name: str = ""

    def is_object(self, key: ObjectKey) -> bool:
        if not self.kind:
            return self.is_namespace(key)
        return (key.namespace, key.name) == (self.namespace, self.name) and key.has_kind(self.kind)

    def is_namespace(self, key: ObjectKey) -> bool:
        return key.is_namespace and key.name == self.namespace


@dataclass(frozen=True, slots=True)
class Deletion:
    """One deletion. It is not exact if the log does not show which put began it, so it may have begun earlier."""

    first_revision: int
    began_at: float
    is_finished: bool = False  # False while the object is terminating
    is_exact: bool = True
    recreated_at: float = 0.0  # when the object was created again; 0 if the log does not show that

    @property
    def revision_before(self) -> int:
        return self.first_revision - 1


@dataclass(slots=True)
class DeletionTracker:
    """Follows the changes of one key, and knows its last deletion."""

    last: Deletion | None = None
    encrypted_puts: Deletion | None = None  # the first of the recent puts that could have been the mark
    changed_at: float = 0.0

    @property
    def open(self) -> Deletion | None:
        """The deletion that has begun and is not finished."""
        return self.last if self.last and not self.last.is_finished else None

    def add_change(self, key: ObjectKey, change: Change, transaction: Transaction) -> None:
        beginning = Deletion(transaction.revision, transaction.not_after)
        if change.version == 1 or transaction.not_before - self.changed_at > ENCRYPTED_PAUSE_S:
            self.encrypted_puts = None
        self.changed_at = transaction.not_after
        if change.is_deletion:
            # The mark of a namespace is always an earlier put.
            unmarked = self.encrypted_puts or replace(beginning, is_exact=not key.is_namespace)
            self.last, self.encrypted_puts = replace(self.open or unmarked, is_finished=True), None
        elif change.version == 1:
            # If the deletion is still open, its delete was in a gap.
            self.last = self.last and replace(self.last, is_finished=True, recreated_at=transaction.not_after)
        elif key.is_namespace and is_encrypted(change.value):
            self.encrypted_puts = self.encrypted_puts or replace(beginning, is_exact=False)
        elif not self.open and (marked_at := read_deletion_time(change.value)) is not None:
            self.last = replace(beginning, is_exact=transaction.not_before - marked_at <= MARK_LATE_S)


def find_last_deletion(transactions: Iterable[Transaction], target: DeletionTarget) -> Deletion | None:
    """Find the last deletion of the target; None if the transactions have none.

    If an object went with its namespace, its deletion began with that of the namespace.
    """
    namespace, own = DeletionTracker(), DeletionTracker()
    suffixes = tuple(f"/{each}".encode() for each in (target.namespace, target.name) if each)
    enclosing: Deletion | None = None  # of the namespace, when the deletion of the object began
    for transaction in transactions:
        for change in transaction.changes:
            if not change.key.endswith(suffixes) or not (key := parse_object_key(change.key)):
                continue
            if target.is_object(key):
                own.add_change(key, change, transaction)
                if own.last and own.last.first_revision == transaction.revision:
                    enclosing = namespace.open
            elif target.is_namespace(key):
                namespace.add_change(key, change, transaction)
    if own.last and enclosing:
        return replace(enclosing, is_finished=own.last.is_finished, recreated_at=own.last.recreated_at)
    return own.last
