"""Checks beside a backup: whether the cluster has shrunk, and whether its silent members have lost the quorum."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.cluster.late_answers import LOGIN_REMEDY, REFUSAL_KINDS, advise_longer_look, may_have_quorum
from quorate.cluster.state import Lineage
from quorate.common.advice import advise
from quorate.common.errors import LoginRefused, NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus, compute_quorum
from quorate.etcd.membership import get_member_list

# Detect a backup of an empty or shrunken cluster by comparing it with the previous backup.
#
# Two wiped members that start again form an empty cluster with the same ids. If its backup counted as the newest, a
# restore would use it and retention would delete the good ones.
#
# Within one cluster id, the revision and the number of keys are compared. Across two ids, only the keys are.


@dataclass(frozen=True, slots=True)
class BackupBaseline:
    """The newest previous backup that counts; `revision` is 0 if it has another cluster id."""

    snapshot: str
    keys: int
    revision: int = 0
    heartbeats: int | None = None  # among the keys; None if they were not counted


def find_backup_baseline(index: BackupIndex, lineages: Iterable[Lineage], cluster_id: str) -> BackupBaseline | None:
    """Return the newest backup with this cluster id, else with this cluster name.

    None for the first backup, and for the first one after a restore.
    """
    counting = [each for each in reversed(index.sound()) if each.counts and not each.is_imported and "" in each.keys]
    if same := next((each for each in counting if each.cluster_id == cluster_id), None):
        return BackupBaseline(same.id, get_key_total(same), same.revision, same.heartbeats)
    if not counting or cluster_id in {link.after for link in lineages}:
        return None
    return BackupBaseline(counting[0].id, get_key_total(counting[0]), 0, counting[0].heartbeats)


def get_key_total(manifest: Manifest) -> int:
    return manifest.keys[""]


def list_shrink_suspicions(
    before: BackupBaseline | None, revision: int, keys: int | None, shrink_percent: int, heartbeats: int | None = None
) -> Iterator[str]:
    """Say why a backup looks too small; `keys` is None if they could not be counted. Heartbeats come and go."""
    if before is None:
        return
    if revision < before.revision:
        yield (
            f"its revision is {revision}, that of {before.snapshot} was {before.revision}: an empty cluster can have "
            "the same ids"
        )
    former_keys, aside = before.keys, ""
    if keys is not None and heartbeats is not None and before.heartbeats:
        keys, former_keys, aside = keys - heartbeats, former_keys - before.heartbeats, " beside heartbeats and events"
    if keys is None or not former_keys:
        return
    fell_percent = 100 - 100 * keys / former_keys
    if fell_percent > shrink_percent or not keys:
        yield (
            f"it holds {keys} keys{aside}, {before.snapshot} held {former_keys}: {fell_percent:.0f} % are gone, "
            f"{shrink_percent} % may be (backup.shrink_percent)"
        )


# Decide whether members that give a backup no answer have lost the quorum, or may only be slow.


def require_timely_answer(cluster: str, seen: Mapping[str, EtcdStatus | NoAnswer], wanted: str = "") -> None:
    """Raise Unreachable if no possible source answers and one of them timed out. A refusal would not be retried."""
    asked = [each for name, each in seen.items() if name == (wanted or name)]
    silent = [each for each in asked if isinstance(each, NoAnswer)]
    if len(silent) == len(asked) and any(each.late for each in silent):
        message = f"no member can be backed up: {'; '.join(map(str, silent))}"
        raise Unreachable(message, next=advise_longer_look("inspect", cluster), late=True)


def explain_failed_reads(
    cluster: str, reads: Mapping[str, NoAnswer], seen: Mapping[str, EtcdStatus | NoAnswer]
) -> Unreachable:
    """Build the error for a cluster in which no linearizable read succeeded.

    Neither time-outs nor refusals show a lost quorum.
    """
    answering = {name: each for name, each in seen.items() if isinstance(each, EtcdStatus)}
    late_members = [name for name, each in seen.items() if isinstance(each, NoAnswer) and each.late]
    late_reads = [name for name, each in reads.items() if each.late]
    quorum = compute_quorum(sum(not row.learner for row in get_member_list(answering)) or len(seen))
    reasons = "; ".join(f"{name}: {each}" for name, each in reads.items())
    if refusals := REFUSAL_KINDS & {each.kind for each in reads.values()}:
        remedy = f"; {LOGIN_REMEDY}" if LoginRefused.kind in refusals else ""
        return Unreachable(
            f"Quorate may not read {cluster}, which may well serve: {reasons}{remedy}", next=advise("doctor", cluster)
        )
    if may_have_quorum(answering, late_members=late_members, late_reads=late_reads, quorum=quorum):
        return Unreachable(
            f"no member of {cluster} answered a linearizable read in time; the cluster may only be slow: {reasons}",
            next=advise_longer_look("inspect", cluster),
            late=True,
        )
    return Unreachable(
        f"no member of {cluster} answers a linearizable read, so it has no quorum: {reasons}",
        next=advise("inspect", cluster),
    )
