"""The transactions that the follower has received and not yet sealed, and when they are due."""

import math
from dataclasses import dataclass, field

from quorate.continuous.changes import Transaction, has_only_heartbeats

HEARTBEAT_WAIT_S = 60.0
BUSY_STORE_WAIT_S = 5.0
WAIT_SHARE = 0.7  # of `every`; the rest is for sealing and for the store
FULL_BYTES = 4 << 20
CHANGE_BYTES = 200  # the memory of a change beside its key and value


@dataclass(slots=True)
class WriteBuffer:
    """`due_at` is a time of the monotonic clock, and infinite while the buffer is empty."""

    transactions: list[Transaction] = field(default_factory=list)
    size_bytes: int = 0
    due_at: float = math.inf
    first_write: int = 0  # the first revision that is no heartbeat; 0 if there is none
    is_urgent: bool = False

    @property
    def is_full(self) -> bool:
        return self.size_bytes >= FULL_BYTES

    def may_wait_for_store(self, now: float) -> bool:
        """Tell whether a due buffer may grow while the store is busy. So a slow store gets fewer, larger segments."""
        return not (self.is_full or self.is_urgent) and self.due_at <= now < self.due_at + BUSY_STORE_WAIT_S

    def add_transaction(self, transaction: Transaction, *, now: float, every_s: float) -> None:
        self.transactions.append(transaction)
        self.size_bytes += sum(len(each.key) + len(each.value) + CHANGE_BYTES for each in transaction.changes)
        if not self.first_write and not has_only_heartbeats(transaction.changes):
            self.first_write = transaction.revision
        wait_s = every_s * WAIT_SHARE if self.first_write else max(HEARTBEAT_WAIT_S, every_s)
        self.due_at = min(self.due_at, now if self.is_full else now + wait_s)

    def hasten(self, now: float) -> None:
        """Make what is there due at once."""
        if self.transactions:
            self.due_at, self.is_urgent = min(self.due_at, now), True
