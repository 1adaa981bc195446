"""Tell slow nodes and members from dead ones. A time-out alone shows nothing, until a longer look fails too.

A machine that accepts no connection is not slow: the kernel of a busy machine still accepts it.
"""

from collections.abc import Collection, Iterator, Mapping

from quorate.advice import Advice, advise
from quorate.cluster.state import ClusterState
from quorate.errors import NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState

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
