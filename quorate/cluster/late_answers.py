"""Tell slow, outdated and unreadable members from dead ones. No restore may replace a member that serves."""

from collections.abc import Collection, Iterator, Mapping
from urllib.parse import urlsplit

from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice, advise
from quorate.common.errors import CredentialUnreadable, LoginRefused, NoAnswer, TlsRefused, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.supervision.supervised_processes import get_etcd_process

# Tell slow nodes and members from dead ones. A time-out alone shows nothing, until a longer look fails too.
# A machine that accepts no connection is not slow: the kernel of a busy machine still accepts it.

LONGER_LOOK_S = 30.0  # operations wait this long by themselves; what is silent for so long counts as lost
ADVISED_TIMEOUT_S = 60.0


def advise_longer_look(command: str, *arguments: str) -> Advice:
    """Advise a command of Quorate, such as `inspect`, so that it waits longer for every answer."""
    return advise(f"--timeout {ADVISED_TIMEOUT_S:g}s {command}", *arguments)


def has_waited_long(seen: ClusterState) -> bool:
    return seen.timeout_s >= LONGER_LOOK_S


def list_late_nodes(seen: ClusterState) -> tuple[str, ...]:
    """List the nodes that accepted the connection, and then did not answer in time."""
    return tuple(name for name, each in sorted(seen.unreachable.items()) if each.late)


def list_late_members(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the members whose etcd did not answer in time, unless their nodes show why."""
    late = (name for name, each in sorted(seen.etcd.items()) if isinstance(each, NoAnswer) and each.late)
    return tuple(name for name in late if may_run_etcd(settings, seen.nodes.get(name)))


def may_run_etcd(settings: Cluster, node: NodeState | NoAnswer | None) -> bool:
    if isinstance(node, NoAnswer):
        return node.late or node.kind != Unreachable.kind
    unit = node.units.get(settings.etcd.process) if node else None
    return unit is None or unit.load != "loaded" or unit.state == "active"


def may_have_quorum(
    answering: Mapping[str, EtcdStatus], *, late_members: Collection[str], late_reads: Collection[str], quorum: int
) -> bool:
    """Tell whether only time-outs speak against a quorum, after no read has succeeded.

    Members that answer and have no leader are evidence of its loss, and so are too many refused connections.
    """
    voters = {name: each for name, each in answering.items() if not each.learner}
    if voters and not any(each.leader and name in late_reads for name, each in voters.items()):
        return False
    return len(voters) + len(late_members) >= quorum


def have_reads_timed_out(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether no read succeeded, and time-outs are the only reason that is known."""
    return not seen.has_quorum and may_have_quorum(
        seen.answering, late_members=list_late_members(settings, seen), late_reads=seen.late_reads, quorum=seen.quorum
    )


def is_quorum_undecided(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether a longer look has to show if there is a quorum."""
    return not has_waited_long(seen) and have_reads_timed_out(settings, seen)


def list_undecided(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the nodes and members of which a longer look may show more; none if this was the longer look."""
    return () if has_waited_long(seen) else list_timed_out(settings, seen)


def list_timed_out(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the nodes and members that may only be slow.

    Where the quorum is known to be lost, a silent etcd only waits for the others.
    """
    names = set(list_late_nodes(seen))
    if seen.has_quorum:
        names |= set(list_late_members(settings, seen))
    elif have_reads_timed_out(settings, seen):
        names |= {*list_late_members(settings, seen), *(seen.late_reads & seen.answering.keys())}
    return tuple(sorted(names))


def describe_answers(seen: ClusterState) -> str:
    """Say which nodes and members answered, and why the others did not."""
    answered = [
        f"{what} {', '.join(sorted(names))}"
        for what, names in (
            ("over SSH", seen.reachable),
            ("etcd with a leader on", [name for name, each in seen.answering.items() if each.leader]),
            ("etcd without a leader on", [name for name, each in seen.answering.items() if not each.leader]),
        )
        if names
    ]
    return f"answered: {'; '.join(answered) or 'nothing'}. Not answered: {'; '.join(list_missing_answers(seen))}"


def list_missing_answers(seen: ClusterState) -> Iterator[str]:
    for name, etcd in sorted(seen.etcd.items()):
        if name in seen.unreachable:
            yield seen.unreachable[name].reason
        if isinstance(etcd, NoAnswer):
            yield f"etcd: {etcd.reason}"
        elif name in seen.late_reads and not seen.has_quorum:
            yield f"a linearizable read: {seen.read_errors.get(name, name)}"


def explain_timed_out_reads(settings: Cluster, seen: ClusterState) -> str:
    """Describe reads that only timed out, for a gate; "" if one succeeded, or if the quorum is known to be lost."""
    if not have_reads_timed_out(settings, seen):
        return ""
    waited = f"within {seen.timeout_s:g} s" if seen.timeout_s else "in time"
    return f"no member answered a linearizable read {waited}; the cluster may only be slow ({describe_answers(seen)})"


# Find answers of members that were outdated before the survey ended.
#
# A member answers in milliseconds, and the probe of its node takes much longer. If etcd exits in between, the survey
# has a member that serves on a node where none runs. Only the member can settle that, because the inventory may name
# the wrong process or directory.


def list_doubtful_members(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the members that have answered, although their nodes show no running etcd or no data."""
    nodes = seen.reachable
    return tuple(name for name in seen.answering if name in nodes and not runs_with_data(settings, nodes[name]))


def runs_with_data(settings: Cluster, node: NodeState) -> bool:
    etcd = get_etcd_process(settings)
    return etcd.is_running(etcd.seen(node)) and node.has_database(settings.etcd.data_dir)


def select_exited_members(statuses: Mapping[str, EtcdStatus | NoAnswer]) -> dict[str, NoAnswer]:
    """Select the queries that have failed. A time-out does not count, because the member may only be slow."""
    return {name: each for name, each in statuses.items() if isinstance(each, NoAnswer) and not each.late}


def is_quorum_doubtful(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether a read has succeeded, although both members and nodes show that too few members are left."""
    nodes, exited = seen.reachable, select_exited_members(seen.etcd)
    has_exit = any(name in nodes and not runs_with_data(settings, nodes[name]) for name in exited)
    return seen.has_quorum and has_exit and sum(not each.learner for each in seen.answering.values()) < seen.quorum


# Find members that run but whose answers cannot be read. They may serve, so no restore may replace their data.

REFUSAL_KINDS = frozenset({CredentialUnreadable.kind, LoginRefused.kind, TlsRefused.kind})
LOGIN_REMEDY = "set etcd.auth in the inventory to a user with the role root, and its password"
CLOCK_OFFSET_S_MAX = 60.0  # allowed clock difference to the nodes; a survey takes some seconds


def find_unreadable_members(
    settings: Cluster, seen: ClusterState, refusals: frozenset[str] = REFUSAL_KINDS
) -> dict[str, str]:
    """Return by member why its answer cannot be read. The reasons leave out the request, so that they can be grouped.

    A member that refuses the connection has answered. One that accepts it and stays silent may only wait for the
    others, as after a power cut. If all members do that, they may as well serve other clients.
    """
    if seen.has_quorum:
        return {}
    ill = {cause.member for cause in find_outage_causes(settings, seen)}
    silent = {
        member: each
        for member in settings.members
        if member.name not in ill and isinstance(each := seen.etcd.get(member.name), NoAnswer)
    }
    refusing = {
        m.name: each.describe_problem()
        for m, each in silent.items()
        if each.kind in refusals and not is_member_down(settings, m, seen)
    }
    mute = {
        m.name: f"it accepts connections but does not answer ({each.describe_problem()})"
        for m, each in silent.items()
        if each.kind not in REFUSAL_KINDS and is_member_hanging(settings, m, seen)
    }
    return {**refusing, **mute} if len(refusing) + len(mute) == len(settings.members) else refusing


def is_member_down(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether the member's node reports its etcd as stopped."""
    node = seen.nodes.get(member.name)
    if not isinstance(node, NodeState) or is_member_listening(member, seen):
        return False
    return node.units.get(settings.etcd.process, UnitState(settings.etcd.process)).gone


def is_member_hanging(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether a silent member's etcd runs and accepts connections."""
    return is_member_listening(member, seen) and not is_etcd_activating(settings, member, seen)


def is_etcd_activating(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether etcd has not served yet: its unit stays `activating` until it reports that it is ready."""
    node = seen.nodes.get(member.name)
    unit = node.units.get(settings.etcd.process) if isinstance(node, NodeState) else None
    return unit is not None and unit.state != "active"


def is_member_listening(member: Member, seen: ClusterState) -> bool:
    node = seen.nodes.get(member.name)
    return isinstance(node, NodeState) and bool(node.listening & {urlsplit(url).port for url in member.client_urls})


def describe_unreadable_members(
    settings: Cluster, seen: ClusterState, refusals: frozenset[str] = REFUSAL_KINDS
) -> str:
    """Describe all unreadable members, grouped by reason."""
    if is_quorum_undecided(settings, seen):
        return explain_timed_out_reads(settings, seen)
    by_reason, unreadable = dict[str, list[str]](), find_unreadable_members(settings, seen, refusals)
    for name, reason in unreadable.items():
        by_reason.setdefault(reason, []).append(name)
    said = [f"{', '.join(names)}: {reason}" for reason, names in by_reason.items()]
    if any(isinstance(each := seen.etcd[name], NoAnswer) and each.kind == LoginRefused.kind for name in unreadable):
        said.append(LOGIN_REMEDY)
    return "; ".join([*said, *describe_clock_offset(seen)] if said else [])


def has_own_certificate_expired(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether members refuse Quorate's certificate for etcd because it has expired, and not by a wrong clock."""
    tls = settings.etcd.tls
    expired = any(isinstance(each, NoAnswer) and each.has_expired_certificate for each in seen.etcd.values())
    in_file = tls is None or tls.cert.startswith("file:")
    return expired and in_file and not any(describe_clock_offset(seen))


def describe_clock_offset(seen: ClusterState) -> Iterator[str]:
    """Report a wrong local clock, which makes valid certificates seem expired."""
    off_s = seen.asked_at - seen.now if seen.asked_at and seen.now else 0.0
    if abs(off_s) > CLOCK_OFFSET_S_MAX:
        yield f"this machine's clock is {abs(off_s):.0f} s {'ahead of' if off_s > 0 else 'behind'} the nodes'"
