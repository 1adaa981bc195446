"""Decide for the follower whether a chain goes on, when it needs a full backup, and which segments are lost."""

from array import array
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from quorate.backup.catalogue import Manifest, age
from quorate.common.errors import NoAnswer
from quorate.continuous.changes import Change
from quorate.continuous.follower_state import GapCause
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S, Chain, LogIndex, find_restored_backup
from quorate.continuous.log_records import get_chain_number
from quorate.continuous.watch import ClusterHead, ClusterSetup
from quorate.kubernetes.encryption import is_encrypted, parse_envelope

# Decide whether a member continues a chain, and when the chain ends.

MINORITY_WAIT_S = 20.0
HASH_GROUPS = 251  # a prime, so that all groups are used


@dataclass(frozen=True, slots=True)
class Contradiction:
    """The reason why a member does not continue the chain."""

    cause: GapCause
    reason: str


def compare_head(head: ClusterHead, *, cluster_id: str, revision: int) -> Contradiction | None:
    """Compare a linearizable reading with what the chain had before that reading began."""
    if head.cluster_id != cluster_id:
        reason = f"the cluster id has changed from {cluster_id} to {head.cluster_id}, as it does in a restore"
        return Contradiction("other-cluster", reason)
    if head.revision < revision:
        reason = f"the cluster is back at revision {head.revision} after {revision}: its data was wiped or replaced"
        return Contradiction("lower-revision", reason)
    return None


def judge_compacted_revision(revision: int, *, keys_match: bool | NoAnswer) -> Contradiction | None:
    """End the chain at a compacted revision, unless the member has the keys of backup and log."""
    compacted = f"etcd has compacted revision {revision}"
    if isinstance(keys_match, NoAnswer):
        return Contradiction("compacted", f"{compacted}, and the keys cannot be compared: {keys_match.reason}")
    return None if keys_match else Contradiction("compacted", f"{compacted}, and its keys differ from the log's")


def choose_new_history(heads: Mapping[str, ClusterHead], *, members: int, waited_s: float) -> str:
    """Choose the member on which a new chain begins; "" if it is too early.

    `heads` are those of the members that continue no chain. One of them may have been wiped and started alone.
    """
    votes = Counter(each.cluster_id for each in heads.values())
    if not votes or (max(votes.values()) <= members // 2 and waited_s < MINORITY_WAIT_S):
        return ""
    return max(heads, key=lambda name: (votes[heads[name].cluster_id], heads[name].revision))


def is_outvoted(own: ClusterHead, others: Collection[ClusterHead], *, members: int) -> bool:
    """Tell whether most members serve one cluster without a member that is in a minority.

    A minority with another id and a higher revision is the result of a restore, and the others are what it replaced.
    """
    votes = Counter(each.cluster_id for each in others)
    return any(
        votes[each.cluster_id] > members // 2 and (each.cluster_id == own.cluster_id or each.revision > own.revision)
        for each in others
    )


@dataclass(slots=True)
class KeyComparison:
    """A comparison of a cluster's live keys with a backup's number of keys, and with the log after that backup."""

    backup_revision: int
    expected_count: int
    written: dict[int, int] = field(default_factory=dict)  # by the key's hash, its last put; 0 if it is deleted
    recorded: dict[int, int] = field(default_factory=dict)  # the same by the cluster, of keys written since
    # For each record the hash of its key, whose last bit marks a deletion. A set of the keys would fill the memory.
    key_hashes: list[array[int]] = field(default_factory=lambda: [array("q") for _ in range(HASH_GROUPS)])

    def add_changes(self, revision: int, changes: tuple[Change, ...]) -> None:
        for change in changes:
            self.written[hash(change.key)] = 0 if change.is_deletion else revision
            self.expected_count += (change.version == 1) - change.is_deletion

    def add_records(self, revision: int, records: tuple[Change, ...]) -> None:
        """Add what the cluster's database has of a revision, after all changes and in the order of revisions."""
        for record in records:
            self.add_record(revision, hash(record.key), is_deletion=record.is_deletion)

    def add_record(self, revision: int, key_hash: int, *, is_deletion: bool) -> None:
        """Add one record, of which only `hash(key)` is known."""
        even_hash = key_hash & ~1
        self.key_hashes[even_hash % HASH_GROUPS].append(even_hash | is_deletion)
        if is_deletion:
            self.recorded.pop(key_hash, None)
        elif revision > self.backup_revision or key_hash in self.written:
            self.recorded[key_hash] = revision

    @property
    def is_equal(self) -> bool:
        last_records = ({each >> 1: each & 1 for each in group} for group in self.key_hashes)
        live_count = sum(len(group) - sum(group.values()) for group in last_records)
        logged = {key: revision for key, revision in self.written.items() if revision}
        return live_count == self.expected_count and self.recorded == logged


# When the follower starts a full backup, beside those of the schedule.

LOG_BYTES_MIN = 256 << 20
OUTGROWN_EVERY_S = 15 * 60.0
FUTILE_EVERY_S = 24 * 3600.0  # while backups succeed and do not count
ENVELOPE_HEAD_BYTES = 512
NEW_KEY = "the cluster uses a new encryption key or token"
UNKNOWN_KEY = "the chain has its first encryption key or token, and the last backup may lack it"
NO_BACKUP = "the chain has no full backup"


@dataclass(frozen=True, slots=True)
class ChainBase:
    """The backup from which a chain's newest moment is folded, and the stored size of the log after it."""

    backup: Manifest | None = None
    log_bytes: int = 0
    is_restored: bool = False  # it has no backup of its own yet, and its moments are folded from the restored one

    @property
    def has_moments(self) -> bool:
        return bool(self.backup) or self.is_restored


def find_chain_base(index: LogIndex, chain: Chain, backups: Collection[Manifest]) -> ChainBase:
    """Find the base. A backup before a hole or a quarantine is none."""
    ranges = index.list_ranges(backups)
    for each in ranges:
        if (
            each.chain == chain.id
            and each.last == chain.last_revision
            and each.backups[-1].revision >= chain.base_revision
        ):
            backup = each.backups[-1]
            return ChainBase(backup, sum(name.size_bytes for name in chain.cover if name.last > backup.revision))
    is_whole = chain.runs == ((chain.base_revision, chain.last_revision),)
    return ChainBase(is_restored=is_whole and find_restored_backup(chain, ranges, backups) is not None)


def find_suspect_backup(chain: Chain, backups: Collection[Manifest]) -> Manifest | None:
    """Return the newest backup if it is suspect and was taken during the chain. Another one would be suspect too."""
    newest = max(backups, key=age, default=None)
    if not newest or newest.counts or newest.cluster_id != chain.cluster_id or newest.revision < chain.base_revision:
        return None
    return newest if newest.created_at.timestamp() + BACKUP_TIME_ERROR_S >= chain.beginning.at else None


def name_secret_key(change: Change) -> str:
    """Name the key that opens a written value, or return "". Such a key is on the nodes, and so only in a bundle.

    K3s and RKE2 name their record after the token. The keys of a KMS are not on the nodes, so only its name counts.
    """
    if change.version == 1 and change.key.startswith(b"/bootstrap/"):
        return f"the token of revision {change.create_revision}"
    if not is_encrypted(change.value):
        return ""
    envelope = parse_envelope(change.value[:ENVELOPE_HEAD_BYTES])
    return f"the key {envelope.name} of {envelope.provider}"


def find_backup_reason(
    backup: Manifest | None, setup: ClusterSetup | None, *, backup_auth: str, log_bytes: int, now: float
) -> str:
    """Say why a full backup is needed now, or return "". `backup` is the newest of the chain."""
    if backup is None:
        return NO_BACKUP
    if setup is None:
        return ""
    before, present = (
        {(each.id, frozenset(each.peer_urls), each.learner) for each in members}
        for members in (backup.members, setup.members)
    )
    if before != present:
        return "the list of members has changed"
    if backup_auth and setup.auth and backup_auth != setup.auth:
        return "users or roles have changed"
    age_s = abs(now - backup.created_at.timestamp())  # a backup from the future means that the clock has jumped
    if log_bytes > max(setup.db_in_use_bytes, LOG_BYTES_MIN) and age_s >= OUTGROWN_EVERY_S:
        return "the log has outgrown the database"
    return ""


# Find segments that the follower has stored, and that the store no longer has.
#
# Without its newest segments, an open chain looks like that of a daemon that stopped earlier. So only the follower
# can notice their removal: it remembers the last stored revision, also across a restart. The record of the chain's
# end has that revision, so every reader of the store sees the gap.


@dataclass(frozen=True, slots=True)
class LostSegments:
    """A loss that ends a chain. The moments up to `after_revision` are not affected."""

    after_revision: int
    reason: str


def find_lost_segments(
    index: LogIndex, backups: Collection[Manifest], *, chain_id: str, stored_revision: int
) -> LostSegments | None:
    """Find what the newest moment of a chain lacks. The store has taken `stored_revision` before it was listed.

    A hole before the newest backup does not count, nor does a chain that has ended or has a successor.
    """
    newest = index.chains[-1] if index.chains else None
    if newest is None or get_chain_number(newest.id) < get_chain_number(chain_id):
        reason = f"the store lacks the chain {chain_id}: it was removed, or `backup.store` has changed"
        return LostSegments(newest.last_revision if newest else 0, reason)
    if newest.id != chain_id or newest.end:
        return None
    own_backups = index.select_backups(newest, backups)
    holes = replace(newest, quarantines=()).list_gaps(own_backups[-1].revision) if own_backups else iter(())
    hole = next(holes, None)
    after, last = (hole.after_revision, hole.next_revision - 1) if hole else (newest.last_revision, stored_revision)
    if after >= last:
        return None
    return LostSegments(after, f"the segments with the revisions {after + 1} to {last} were removed or damaged")
