"""The leases of keys, which a watch does not show: their granted times, and what has changed since a backup."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from quorate.backup.catalogue import Manifest, get_public_prefix
from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import join_first
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import decode_key
from quorate.etcd.database.bbolt import OTHER_PREFIXES, get_key_prefix
from quorate.etcd.routine_keys import OWN_PREFIX, is_heartbeat_key
from quorate.kubernetes.kinds import REGISTRY_PREFIX

# The granted times of leases, which a watch does not show. The follower asks when it first sees a lease.
# A write never waits for that answer, because the cluster may just have died. Without it the segment has the shortest
# time, and a later transaction corrects it.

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


# The keys with a lease that have changed since the source of a restore.
# Such a key is usually a lock. A restore gives it back to its former holder, with a lease that begins anew.

NAMES_MAX, NAME_LENGTH_MAX = 5, 200
LOCKS_ADVICE = "read `quorate page locks` first"


def may_be_lock(key: str) -> bool:
    """Kubernetes has its locks in objects, and puts a lease only on events and the like."""
    return not (key.startswith((REGISTRY_PREFIX, OWN_PREFIX)) or is_heartbeat_key(key.encode(errors="replace")))


def list_leased_prefixes(backup: Manifest | None) -> frozenset[str] | None:
    """List the prefixes under which a backup may have locks; None if it has not counted its leases."""
    if not (backup and backup.live):
        return None
    return frozenset(prefix for prefix, each in backup.live.items() if each.leased and may_be_lock(f"{prefix}/"))


@dataclass(slots=True)
class LeasedKeyTally:
    """Takes the transactions after a backup in their order. The log has no lease of a deleted key."""

    backup: Manifest
    source_revision: int
    has_lease: dict[str, bool] = field(default_factory=dict)  # by the last write since the backup
    changed: set[str] = field(default_factory=set)  # they have a lease now, or had one at the source
    doubtful: set[str] = field(default_factory=set)  # deleted, under a prefix that has leases in the backup
    passing: set[str] = field(default_factory=set)  # created after the source

    def add_transaction(self, transaction: Transaction) -> None:
        for change in transaction.changes:
            if not may_be_lock(key := decode_key(change.key)):
                continue
            had_lease = self.has_lease.get(key)
            self.has_lease[key] = bool(change.lease)
            if transaction.revision <= self.source_revision:
                continue
            if change.version == 1 and key not in self.changed and key not in self.doubtful:
                self.passing.add(key)
            if change.is_deletion and key in self.passing:
                self.changed.discard(key)
            elif change.lease or had_lease:
                self.changed.add(key)
            elif change.is_deletion and had_lease is None and self._estimate_lease_chance(key):
                self.doubtful.add(key)

    def _estimate_lease_chance(self, key: str) -> float:
        """Return the share of keys with a lease under the key's prefix in the backup; 1 if that is unknown."""
        live, prefix = self.backup.live, get_key_prefix(key)
        counts = live.get(prefix) or live.get(get_public_prefix(prefix)) or live.get(OTHER_PREFIXES)
        return counts.leased / max(counts.keys, 1) if counts else 1.0

    def describe_changes(self) -> str:
        """Name the keys, and the page about them; "" if none has changed."""
        likeliest = sorted(self.doubtful - self.changed, key=lambda key: (-self._estimate_lease_chance(key), key))
        groups = (
            ("keys with a lease have changed since the source", sorted(self.changed)),
            ("deleted keys may have had a lease", likeliest),
        )
        found = "; ".join(f"{title}: {name_keys(keys)}" for title, keys in groups if keys)
        return found and f"{found}. A restore gives locks back to their former holders, so {LOCKS_ADVICE}"


def name_keys(keys: list[str]) -> str:
    return join_first([show_on_one_line(each[:NAME_LENGTH_MAX]) for each in keys], NAMES_MAX)


def describe_unknown_leases(after_revision: int = 0) -> str:
    since = f"after revision {after_revision}" if after_revision else "since the source"
    return f"it is unknown which keys with a lease have changed {since}. If clients keep locks there, {LOCKS_ADVICE}"
