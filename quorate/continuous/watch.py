"""What the follower asks a member, how it dates the answers, and when it seals them."""

import math
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Iterator
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Protocol

from quorate.common.link import Link
from quorate.continuous.changes import Change, Transaction, has_only_heartbeats
from quorate.etcd.members import EtcdTarget, ListedMember

# The answers of a member to the follower, and the interface through which the follower asks.


@dataclass(frozen=True, slots=True)
class ClusterHead:
    """A linearizable reading: no write that was acknowledged before the request has a higher revision."""

    cluster_id: str
    revision: int


@dataclass(frozen=True, slots=True)
class ClusterSetup:
    """The settings that a watch does not show. `auth` is only compared with an earlier one; "" is unknown."""

    members: tuple[ListedMember, ...]
    auth: str
    db_in_use_bytes: int


@dataclass(frozen=True, slots=True)
class WatchAnswer:
    """Whole revisions with their changes, in order. An answer without any is a progress notice.

    If `compact_revision` is set, the watch has ended, because the member has no history before that revision.
    With `from_history`, the member may have read the changes from its database, where a compaction can alter them.
    """

    revisions: tuple[tuple[int, tuple[Change, ...]], ...] = ()
    compact_revision: int = 0
    from_history: bool = False


class WatchedMember(Protocol):
    """One member, asked from an event loop. Every call but `watch` has a deadline."""

    async def read_head(self) -> ClusterHead: ...

    async def has_revision(self, revision: int) -> bool:
        """Tell whether the keys can be read at this revision: it is neither compacted nor in the future.

        The member answers from its own data, also without a quorum.
        """

    async def count_members(self) -> int:
        """Count the members of this member's own cluster."""

    async def is_leader(self) -> bool: ...

    def read_snapshot(self) -> Iterator[bytes]:
        """Read a snapshot; NearQuota if it is ended for the member's quota. This blocks, so call it in a thread."""

    async def read_first_value(self, prefix: bytes, revision: int) -> bytes:
        """Read the value of the first key under a prefix; b"" if there is none.

        It is b"" too unless the database is small, because etcd walks all keys under the prefix to find the first.
        """

    async def read_setup(self) -> ClusterSetup: ...

    async def read_granted_s(self, lease: int) -> int:
        """Return the time that the lease was granted for; 0 if it has ended."""

    def watch(self, start_revision: int, *, fragments: bool = True) -> AsyncGenerator[WatchAnswer]:
        """Watch all keys. Unreachable if the member ends the watch, as it does when it has no leader.

        With `fragments`, answers are small, but etcd's time for each grows with the square of its events.
        """


class WatchedMembers(Protocol):
    def connect(self, target: EtcdTarget) -> AbstractAsyncContextManager[WatchedMember]: ...

    def find_link(self, target: EtcdTarget) -> Link: ...


# Times for the change log, from linearizable readings of the revision. All times are those of a monotonic clock.
#
# A revision was written after the last reading that was lower, and before its arrival or the first reading that
# reached it. If the store has the revision of a reading, it has every write that was acknowledged before that reading
# began; that is the recovery point. The revision clock cannot serve here, because its samples need no quorum.
#
# The wall clock only labels a revision. If it jumps, the labels jump with it, and no write is delayed or lost.

READINGS_MAX = 1024
REVISION = attrgetter("revision")


@dataclass(frozen=True, slots=True)
class HeadReading:
    """The cluster was at `revision` at some time between `asked` and `heard`."""

    asked: float
    heard: float
    revision: int


@dataclass(slots=True)
class HeadReadings:
    """The readings of one chain, the oldest first."""

    readings: list[HeadReading] = field(default_factory=list)

    @property
    def newest_revision(self) -> int:
        return self.readings[-1].revision if self.readings else 0

    def add_reading(self, reading: HeadReading) -> None:
        """Add a reading. Of many, every second one is dropped, which makes intervals wider and never wrong."""
        if len(self.readings) >= READINGS_MAX:
            del self.readings[1::2]
        self.readings.append(reading)

    def forget_before(self, revision: int) -> None:
        """Drop the readings that say nothing more about the revisions after this one."""
        del self.readings[: max(0, bisect_right(self.readings, revision, key=REVISION) - 1)]

    def find_interval(self, revision: int, arrival: float) -> tuple[float | None, float]:
        """Return the times between which the revision was written. The first is None if no reading is older."""
        position = bisect_left(self.readings, revision, key=REVISION)
        not_before = self.readings[position - 1].asked if position else None
        return not_before, self.readings[position].heard if position < len(self.readings) else arrival

    def find_complete_time(self, revision: int) -> float | None:
        """Return the latest time at which the cluster surely had no write after this revision."""
        position = bisect_right(self.readings, revision, key=REVISION)
        return self.readings[position - 1].asked if position else None


# The transactions that the follower has received and not yet sealed, and when they are due.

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
