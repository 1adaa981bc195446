"""The data to restore, which is a backup or the data of one member, and which members hold the same data."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Protocol

from quorate.backup.catalogue import Manifest, ManifestMember, find_newest_backup
from quorate.cluster.history import collect_member_data, find_newcomers, find_suspect_members, read_disk_data
from quorate.cluster.late_answers import LOGIN_REMEDY
from quorate.cluster.revision_loss import count_revisions_since, describe_lost_revisions, describe_setback_loss
from quorate.cluster.state import PASSED, ClusterState
from quorate.common.advice import advise
from quorate.common.digest_fields import Added
from quorate.common.errors import BadInput, LoginRefused, NoAnswer, Unreachable
from quorate.etcd.consistency_checks import find_differing_members, has_hash_mismatch, parse_differences
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdStatus, HashKV, ListedMember, get_minor_version
from quorate.etcd.membership import UNKNOWN_MEMBER_ID, get_member_list
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.node.programs.temporary_etcd import TemporaryEtcd, build_temporary_etcd

STREAM, REPLAY, BARE, STAGED, IN_PLACE = "stream", "replay", "bare", "staged", "in-place"


class RestoreOrigin(Protocol):
    """What gates and loss reports need to know of the data to restore. A manifest provides all of it."""

    @property
    def cluster_id(self) -> str: ...

    @property
    def revision(self) -> int: ...

    @property
    def size_bytes(self) -> int: ...

    @property
    def version(self) -> str: ...

    @property
    def flags(self) -> Mapping[str, Mapping[str, str]]: ...

    @property
    def auth(self) -> bool: ...


@dataclass(frozen=True, slots=True)
class MemberSource:
    """A member whose own data is restored, and how it is read.

    A member that answers streams its data. Of a stopped one, etcd replays a copy, or only the database if the log is
    lost. A server that may end by itself is stopped and replayed too, and so is a member that cannot check a
    password, or that waits for a quorum before it answers. With STAGED no data is taken: etcd runs on a copy of the
    data staged there. With IN_PLACE the data stays on its node, and `scratch` is used only if the log has more than
    the database.
    """

    member: str
    how: str  # STREAM | REPLAY | BARE | STAGED | IN_PLACE
    scratch: TemporaryEtcd | None = None
    operation: Added[str] = ""  # replay the data that this operation has kept, not the member's current data
    is_running: Added[bool] = False  # stop it before the replay; a distribution's server is stopped in any case


@dataclass(frozen=True, slots=True)
class MemberHoldings:
    """A member's data before it is taken, as far as it is known; 0 and "" where only etcd itself could tell."""

    member: str
    cluster_id: str
    revision: int = 0
    size_bytes: int = 0
    version: str = ""
    unread: str = ""  # why its log cannot be read, if so
    operation: str = ""  # that has kept the data
    flags: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    auth: bool = False  # taking the data requires the login already


@dataclass(frozen=True, slots=True)
class AssumedBackup:
    """The backup that a rehearsal takes to exist: one of the cluster as it is now."""

    cluster_id: str
    revision: int
    size_bytes: int
    version: str
    auth: bool
    flags: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


def assume_backup(settings: Cluster, seen: ClusterState) -> AssumedBackup:
    """Describe it by the members that answer, else by the newest backup, else by the nodes."""
    members, newest = seen.answering.values(), seen.counting[-1:]
    tools = (find_restore_tool(settings.etcd, node).version for node in seen.reachable.values())
    versions = [each.version for each in members] or [each.version for each in newest] or list(filter(None, tools))
    return AssumedBackup(
        cluster_id="",
        revision=seen.high_water(),
        size_bytes=max([each.db_bytes for each in members] or [each.size_bytes for each in newest], default=0),
        version=min(versions, default=""),
        auth=any(each.auth for each in newest),
    )


def find_member_source(
    name: str, cluster: str, settings: Cluster, seen: ClusterState
) -> tuple[MemberSource, MemberHoldings]:
    """Determine how to read a member's data and what it holds; BadInput if it cannot be read."""
    member = settings.member(name, cluster)
    etcd, node = seen.etcd.get(name), seen.nodes.get(name)
    if not isinstance(node, NodeState):
        reason = node.reason if node else "it was not asked"
        raise BadInput(f"the node of {name} cannot be inspected: {reason}", next=advise("doctor", cluster))
    if isinstance(etcd, NoAnswer) and etcd.kind == LoginRefused.kind:
        raise BadInput(f"{name} refuses the login: {etcd.reason}; {LOGIN_REMEDY}", next=advise("doctor", cluster))
    if not isinstance(etcd, EtcdStatus):
        return find_stopped_source(member, cluster, settings, seen, node)
    holdings = MemberHoldings(name, etcd.cluster_id, etcd.revision, etcd.db_bytes, etcd.version)
    if not can_stream(name, settings, seen):
        source, stopped = find_stopped_source(member, cluster, settings, seen, node)
        if source.how == REPLAY and get_minor_version(stopped.version) == get_minor_version(etcd.version):
            return source, replace(holdings, version=stopped.version)
        return source, holdings if source.how == REPLAY else stopped
    if may_end_by_itself(settings, seen) and seen.restore.etcd_program is PASSED:
        with suppress(BadInput):
            source, stopped = find_stopped_source(member, cluster, settings, seen, node)
            if source.how == REPLAY and get_minor_version(stopped.version) == get_minor_version(etcd.version):
                return source, replace(holdings, version=stopped.version)  # the digest stays when the server ends
    return MemberSource(name, STREAM), holdings


def may_end_by_itself(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether a member that answers may end at any time: a server does when its controllers lose their lease."""
    return bool(settings.distribution) and not seen.has_quorum


def can_stream(name: str, settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether a member can send its snapshot. Without a leader, it cannot check a password."""
    status = seen.answering.get(name)
    return status is not None and bool(status.leader or not settings.etcd.auth)


def find_stopped_source(
    member: Member, cluster: str, settings: Cluster, seen: ClusterState, node: NodeState
) -> tuple[MemberSource, MemberHoldings]:
    """Determine how to read a stopped member's data.

    The log is needed too, since the database lacks its last writes.
    """
    name, unit = member.name, node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    db = node.paths.get(f"{settings.etcd.data_dir}/member/snap/db")
    reach = seen.log_positions.get(name)
    inspect = advise("inspect", cluster)
    is_running = not unit.gone and not settings.distribution  # a restore stops such a server in any case
    if is_running and seen.has_quorum:  # without a quorum, a member that has started again answers no client
        raise BadInput(f"{name} does not answer, but {unit.unit} is {unit.state}: stop it first", next=inspect)
    if db is None:
        raise BadInput(
            f"{name} has no database in {settings.etcd.data_dir}: there is no data to restore", next=inspect
        )
    if name in seen.outage.blank_members:
        raise BadInput(f"the database of {name} is empty: there is no data to restore", next=inspect)
    scratch = build_temporary_etcd(settings, member, node)
    version = find_restore_tool(settings.etcd, node).version
    if isinstance(reach, LogPosition) and reach.cluster_id:
        holdings = MemberHoldings(name, reach.cluster_id, 0, db.size_bytes, version)
        return MemberSource(name, REPLAY, scratch, is_running=is_running), holdings
    if node.is_sudo_logged and isinstance(reach, NoAnswer):  # the log is read only on the node, after the consent
        return MemberSource(name, REPLAY, scratch, is_running=is_running), MemberHoldings(
            name, "", 0, db.size_bytes, version
        )
    unread = (
        "it is not a write-ahead log of etcd"
        if isinstance(reach, LogPosition)
        else reach.reason
        if reach
        else "not found"
    )
    holdings = MemberHoldings(name, "", 0, db.size_bytes, version, unread)
    return MemberSource(name, BARE, scratch, is_running=is_running), holdings


def find_newer_members(name: str, seen: ClusterState) -> str:
    """Describe members of the same cluster whose logs go further, as raft compares them; "" if there are none."""
    reaches = {each: reach for each, reach in seen.log_positions.items() if isinstance(reach, LogPosition)}
    mine, young = reaches.get(name), find_newcomers(seen, read_disk_data(seen))
    ahead = sorted(
        each
        for each, reach in reaches.items()
        if mine and each not in young and reach.cluster_id == mine.cluster_id and reach.order > mine.order
    )
    return "; ".join(
        f"{each} {format_log_position(reaches[each])}, {name} {format_log_position(reaches[name])}" for each in ahead
    )


def find_uncompared_logs(name: str, seen: ClusterState) -> str:
    """Describe the logs whose transfer has failed, if another member may therefore be ahead unnoticed."""
    if seen.has_quorum or not seen.log_positions.keys() - {name}:
        return ""
    return "; ".join(
        f"it is unknown how far the log of {member} goes: {answer}"
        for member, answer in sorted(seen.log_positions.items())
        if isinstance(answer, NoAnswer) and answer.kind == Unreachable.kind
    )


def find_newcomer_evidence(holdings: MemberHoldings, seen: ClusterState) -> str:
    """Return evidence that a member's data, or its kept data, is not of the original cluster."""
    return find_newcomers(seen, read_disk_data(seen) if holdings.operation else collect_member_data(seen)).get(
        holdings.member, ""
    )


def format_log_position(reach: LogPosition) -> str:
    return f"has entries up to index {reach.index} of term {reach.term}"


def describe_uncommitted(reach: LogPosition, log: str = "its log") -> str:
    """Format the uncommitted entries by their indexes."""
    if reach.uncommitted == 1:
        return f"the last entry of {log} (index {reach.index})"
    return f"the last {reach.uncommitted} entries of {log} (index {reach.commit + 1} to {reach.index})"


def find_lowest_revision(holdings: MemberHoldings, seen: ClusterState) -> int:
    """Return the revision that a member's data has at least; 0 if it is unknown."""
    position = seen.log_positions.get(holdings.member)
    return max(holdings.revision, position.applied_revision if isinstance(position, LogPosition) else 0)


def build_member_source(source: MemberSource, holdings: MemberHoldings, seen: ClusterState) -> RestoreSource:
    """Say which writes are lost if a member's data is restored."""
    data = seen, holdings.cluster_id, holdings.revision
    return replace(
        name_member_source(source.member, revisions=count_revisions_since(*data) if holdings.revision else 0),
        other_losses=tuple(describe_member_risks(source, seen)),
        revision=find_lowest_revision(holdings, seen),
        revisions_text=describe_lost_revisions(*data) if holdings.revision else "",
    )


def name_member_source(member: str, *, revisions: int = 0) -> RestoreSource:
    """Return what is known of a member as a source before its data is read."""
    return RestoreSource(f"member {member}", WriteLoss(f"that {member} does not hold", revisions=revisions))


def describe_member_losses(source: MemberSource, holdings: MemberHoldings, seen: ClusterState) -> tuple[str, ...]:
    return build_member_source(source, holdings, seen).list_losses()


def describe_member_risks(source: MemberSource, seen: ClusterState) -> Iterator[str]:
    """Describe the writes that the member may lack although nobody has seen them."""
    name, reach = source.member, seen.log_positions.get(source.member)
    yield from describe_setback_loss(seen, is_suspect=name in find_suspect_members(seen))
    if seen.counting and name in list_outvoted_members(seen.counting[-1]):
        yield f"the values in which {name} differs from the majority, as the backup {seen.counting[-1].id} has found"
    if source.how == BARE:
        yield f"writes that only the log of {name} had: its database is written only every 100 ms or 10,000 entries"
    if isinstance(reach, LogPosition) and reach.uncommitted:
        entries = describe_uncommitted(reach, f"the log of {name}")
        yield f"{entries}, which may hold writes that were confirmed to clients"
    silent = sorted(each for each, node in seen.nodes.items() if not isinstance(node, NodeState))
    if silent:
        yield f"writes that only {', '.join(silent)} may have: their disks could not be read"


# Which members hold the same data, and whether the alarm CORRUPT is only left over.
# A survey hashes no cluster that serves clients. It knows of a difference from the revisions of the members, or from
# the newest backup.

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
