"""Which members hold the same data, and whether the alarm CORRUPT is only left over.

A survey hashes no cluster that serves clients. It knows of a difference from the revisions of the members, or from
the newest backup.
"""

from collections.abc import Iterable, Mapping

from quorate.backup.catalogue import Manifest, ManifestMember, find_newest_backup
from quorate.cluster.state import ClusterState
from quorate.errors import NoAnswer
from quorate.etcd.hash_comparison import find_differing_members, has_hash_mismatch, parse_differences
from quorate.etcd.members import HashKV, ListedMember
from quorate.etcd.membership import UNKNOWN_MEMBER_ID, get_member_list

type HashesByMember = Mapping[str, HashKV | NoAnswer]


def has_revision_split(seen: ClusterState) -> bool:
    """Tell whether the members have applied the same log, and have different revisions."""
    members = seen.answering.values()
    positions = {(each.cluster_id, each.leader, each.raft_index, each.raft_applied) for each in members}
    is_at_rest = len(positions) == 1 and all(each.leader and each.raft_index == each.raft_applied for each in members)
    return is_at_rest and len({each.revision for each in members}) > 1


def choose_hash_revisions(seen: ClusterState) -> dict[str, int]:
    """Choose by member the revision to hash: the highest that all have, unless the revisions themselves differ."""
    common = min((each.revision for each in seen.answering.values()), default=0)
    is_split = has_revision_split(seen)
    return {name: each.revision if is_split else common for name, each in seen.answering.items()}


def list_accused_members(seen: ClusterState) -> tuple[str, ...]:
    """List the present members that the alarm CORRUPT names."""
    names = {row.id: row.name or row.id for row in get_member_list(seen.answering)}
    names |= {each.member_id: name for name, each in seen.answering.items()}
    return tuple(sorted(names[each] for each in seen.corrupt_ids if each in names))


def needs_hashes(seen: ClusterState) -> bool:
    """Tell whether a survey hashes the members. Under CORRUPT etcd serves no client, so nobody waits for that."""
    return bool(seen.corrupt_ids) and seen.has_majority


def is_alarm_left_over(seen: ClusterState, hashes: HashesByMember) -> bool:
    """Tell whether CORRUPT names no present member, and all members that answer have the same hash.

    An alarm that names no member at all may be about a silent one.
    """
    if not (seen.corrupt_ids and seen.has_majority) or list_accused_members(seen):
        return False
    silent = list_started_voters(get_member_list(seen.answering)) - {
        each.member_id for each in seen.answering.values()
    }
    if silent and UNKNOWN_MEMBER_ID in seen.corrupt_ids:
        return False
    answers = {hashes.get(name) for name in seen.answering}
    is_at_one_revision = len({each.revision for each in seen.answering.values()}) == 1
    return is_at_one_revision and len(answers) == 1 and isinstance(answers.pop(), HashKV)


def list_started_voters(rows: Iterable[ListedMember | ManifestMember]) -> set[str]:
    """List the ids of the members whose data a backup compares."""
    return {row.id for row in rows if row.name and not row.learner}


def find_differing_backup(seen: ClusterState) -> Manifest | None:
    """Return the newest backup if it has found a difference, and no member was replaced since."""
    newest = find_newest_backup(seen.counting, seen.related())
    is_current = newest and list_started_voters(newest.members) == list_started_voters(
        get_member_list(seen.answering)
    )
    return newest if newest and is_current and parse_differences(newest.findings) else None


def estimate_hashes(seen: ClusterState) -> HashesByMember:
    """Return a value for each member that answers, equal for the same data; none if nothing shows a difference."""
    return {name: each for name, each in recall_hashes(seen).items() if name in seen.answering}


def recall_hashes(seen: ClusterState) -> HashesByMember:
    """Estimate the hashes. Those of a backup include members that are silent now, and so tell the majority."""
    if seen.outage.hashes:
        return seen.outage.hashes
    if has_revision_split(seen):
        return {name: HashKV(each.revision, each.revision, 0) for name, each in seen.answering.items()}
    return read_backup_hashes(find_differing_backup(seen))


def list_outvoted_members(backup: Manifest | None) -> tuple[str, ...]:
    return find_differing_members(read_backup_hashes(backup))


def read_backup_hashes(backup: Manifest | None) -> HashesByMember:
    """Return the hashes of a backup that has found a difference. A member that it does not name counts as equal."""
    if backup is None or not (differences := parse_differences(backup.findings)):
        return {}
    reference, hashes = differences
    names = (each.name for each in backup.members if each.name and not each.learner)
    return {name: HashKV(hashes.get(name, hashes[reference]), backup.revision, 0) for name in names}


def list_sound_members(hashes: HashesByMember) -> tuple[str, ...]:
    """List the members whose data a majority shares; none if there is no such majority."""
    known = {name: each.hash for name, each in hashes.items() if isinstance(each, HashKV)}
    values = list(known.values())
    return tuple(sorted(name for name, value in known.items() if 2 * values.count(value) > len(hashes)))


def is_data_disputed(seen: ClusterState) -> bool:
    """Tell whether the members differ, and no majority agrees."""
    return has_hash_mismatch(estimate_hashes(seen)) and not find_differing_members(recall_hashes(seen))
