"""The granted times of leases, which a watch does not show. The follower asks when it first sees a lease.

A write never waits for that answer, because the cluster may just have died. Without it the segment has the shortest
time, and a later transaction corrects it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from quorate.continuous.changes import Change, Transaction

SHORTEST_S = 1  # etcd raises it to its own minimum. A key whose lease had no time would never expire
LEASES_MAX = 20_000


@dataclass(slots=True)
class LeaseTimes:
    """No write waits for the time of its lease: it gets the shortest, and a later transaction has the true one."""

    granted_s: dict[int, int] = field(default_factory=dict)
    unasked: set[int] = field(default_factory=set)
    known: set[int] = field(default_factory=set)  # the values of `lease_by_key`
    logged_s: dict[int, int] = field(default_factory=dict)  # the time that the log has
    corrections: dict[int, int] = field(default_factory=dict)
    lease_by_key: dict[bytes, int] = field(default_factory=dict)  # the first key of each lease that was asked for

    def note_changes(self, changes: Iterable[Change]) -> None:
        """Note the leases to ask for. One that loses its first key may have ended, and its id may be used again."""
        for change in changes:
            if (former := self.lease_by_key.get(change.key)) and former != change.lease:
                del self.lease_by_key[change.key]
                self.known.discard(former)
            if change.lease and change.lease not in self.known:
                self.lease_by_key[change.key] = change.lease
                self.known.add(change.lease)
                self.unasked.add(change.lease)

    def note_answer(self, lease: int, granted_s: int) -> None:
        """Remember etcd's answer, which is 0 for a lease that has ended."""
        self.unasked.discard(lease)
        self.granted_s[lease] = granted_s = granted_s or self.granted_s.get(lease, SHORTEST_S)
        if self.logged_s.get(lease, granted_s) != granted_s:
            self.corrections[lease] = granted_s

    def attach_leases(self, transactions: Iterable[Transaction]) -> list[Transaction]:
        """Give each transaction the leases that the log does not have yet."""
        attached = []
        for transaction in transactions:
            leases, self.corrections = self.corrections, {}
            for change in transaction.changes:
                if change.lease and change.lease not in self.logged_s:
                    leases[change.lease] = self.granted_s.get(change.lease, SHORTEST_S)
            self.logged_s.update(leases)
            attached.append(replace(transaction, leases=tuple(leases.items())) if leases else transaction)
        if len(self.logged_s) > LEASES_MAX:
            for lease in list(self.logged_s)[: LEASES_MAX // 2]:
                del self.logged_s[lease]
                self.granted_s.pop(lease, None)
            self.known &= self.logged_s.keys()
            self.lease_by_key = {key: lease for key, lease in self.lease_by_key.items() if lease in self.known}
        return attached
