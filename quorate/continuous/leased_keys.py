"""The keys with a lease that have changed since the source of a restore.

Such a key is usually a lock. A restore gives it back to its former holder, with a lease that begins anew.
"""

from dataclasses import dataclass, field

from quorate.backup.catalogue import Manifest
from quorate.backup.public_prefixes import get_public_prefix
from quorate.continuous.changes import Transaction
from quorate.continuous.object_keys import decode_key
from quorate.database.content_digest import OTHER_PREFIXES, get_key_prefix
from quorate.etcd.heartbeats import is_heartbeat_key
from quorate.etcd.own_keys import OWN_PREFIX
from quorate.kubernetes.storage_names import REGISTRY_PREFIX
from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import join_first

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
