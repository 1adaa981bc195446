"""Decide whether a member continues a chain, and when the chain ends."""

from array import array
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from quorate.continuous.changes import Change
from quorate.continuous.follower_state import GapCause
from quorate.continuous.watch import ClusterHead
from quorate.errors import NoAnswer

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
