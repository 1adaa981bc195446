"""Diagnose members by their status, without a login to their nodes: the quorum, and who is silent.

The daemon reports this until a survey has found the cause. So the next command is always to inspect the cluster.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from quorate.advice import advise
from quorate.cluster.state import ClusterState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.quorum import count_answering_voters
from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, MemberStatuses, compute_quorum
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState


def fingerprint_members(statuses: MemberStatuses) -> int:
    """Hash what a diagnosis depends on. Writes and a change of the leader leave the result as it is."""
    return hash(
        frozenset(
            (name, each.cluster_id, bool(each.leader), each.learner, frozenset(each.alarms), len(each.members))
            for name, each in statuses.items()
            if isinstance(each, EtcdStatus)
        )
    )


def get_polled_quorum_state(seen: ClusterState, *, has_lasted: bool) -> str:
    """Return `holds` if a majority agrees on a leader, and `lost` if no member that answers has one.

    A majority may be electing one, unless its state `has_lasted`. Anything else is `unknown`.
    """
    voters = [each for each in seen.answering.values() if not each.learner]
    votes = Counter((each.cluster_id, each.leader) for each in voters if each.leader)
    if max(votes.values(), default=0) >= seen.quorum:
        return "holds"
    if sum(isinstance(each, NoAnswer) and each.late for each in seen.etcd.values()) >= seen.quorum:
        return "unknown"  # they may serve on the other side of a partition
    return "lost" if voters and not votes and (has_lasted or len(voters) < seen.quorum) else "unknown"


def is_quorum_surely_lost(statuses: MemberStatuses) -> bool:
    """Tell whether the members that answer have no leader, and too few others can be running to elect one."""
    answers = [each for each in statuses.values() if isinstance(each, EtcdStatus)]
    unknown = sum(isinstance(each, NoAnswer) and not each.is_refused for each in statuses.values())
    return bool(answers) and not any(each.leader for each in answers) and unknown < compute_quorum(len(statuses))


def list_refusing_majority(statuses: MemberStatuses) -> list[str]:
    """List the members that refuse connections, if none answers and the others are no quorum."""
    names = [name for name, each in statuses.items() if isinstance(each, NoAnswer) and each.is_refused]
    has_answer = any(isinstance(each, EtcdStatus) for each in statuses.values())
    return [] if has_answer or len(statuses) - len(names) >= compute_quorum(len(statuses)) else names


def is_majority_stopped(cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer]) -> bool:
    """Tell whether so many nodes have neither etcd's process nor its ports that the others are no quorum."""
    stopped = sum(
        not any(unit.pid for name, unit in node.units.items() if name == cluster.etcd.process)
        and node.listening.isdisjoint(urlsplit(url).port for url in (*member.client_urls, *member.peer_urls))
        for member in cluster.members
        if isinstance(node := nodes.get(member.name), NodeState)
    )
    return len(cluster.members) - stopped < compute_quorum(len(cluster.members))


def diagnose_polled_members(case: DiagnosisContext, state: str) -> Iterator[Finding]:
    seen, advice = case.seen, advise("inspect", case.name)
    silent = {name: each for name, each in seen.etcd.items() if isinstance(each, NoAnswer)}
    evidence = "; ".join(f"{name}: {each.reason}" for name, each in sorted(silent.items()))
    if state == "holds":
        if any(not each.late for each in silent.values()):
            yield Finding("member-lost", "FAIL", f"{join_names(silent)} is lost, the quorum holds", evidence, advice)
        elif silent:
            message = f"{join_names(silent)} did not answer in time, the quorum holds"
            yield Finding("timed-out", "WARN", message, evidence, advice)
    elif (answering := count_answering_voters(seen)) < seen.quorum:
        count = f"{answering} of {seen.voters} members answer, {seen.quorum} are needed"
        evidence += ". Do NOT restore before the nodes have been inspected"
        if state == "lost":
            yield Finding("quorum-lost", "FAIL", f"quorum is lost: {count}", evidence, advice)
        else:
            yield Finding(
                "majority-unreachable", "FAIL", f"the state of the cluster is unknown: {count}", evidence, advice
            )
    elif state == "lost":
        evidence = "they may not reach each other. Do NOT restore before the nodes have been inspected"
        yield Finding("quorum-lost", "FAIL", "quorum is lost: the members elect no leader", evidence, advice)
