"""Recognize processes that are just starting. Nothing has to be mended then, and a freeze would do harm."""

from quorate.cluster.control_plane import find_stopped_kubelets
from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice, advise
from quorate.common.errors import CredentialUnreadable, Denied, Forbidden, NoAnswer, Unreachable
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.member_data import find_damage_message
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.kubernetes.api_health import ApiHealth, LeaderLease
from quorate.node.controllers import LeaderElection, list_leader_elections
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.supervision.log_errors import reports_failure
from quorate.node.supervision.supervised_processes import get_process

START_WAIT_S = 120.0  # a kubelet pauses 10, 20, 40, then 80 s before it starts a container again
API_REFUSAL_KINDS = frozenset({Denied.kind, Forbidden.kind, CredentialUnreadable.kind})
LEASE_STALE_S = 60.0  # a leader renews its Lease every 2 s, and another one takes it after 15 s


def may_soon_serve(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether starting members will form a quorum, as after a reboot. A restore now would discard their data."""
    if seen.has_quorum or len(seen.cluster_ids) > 1:
        return False
    ill = {cause.member for cause in find_outage_causes(settings, seen)}
    coming = [each for each in settings.members if each.name not in ill and is_member_starting(settings, each, seen)]
    return bool(coming) and len(coming) + len(seen.answering) >= seen.quorum


def is_member_starting(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether a member runs, starts or restarts on intact data but does not answer yet."""
    node, etcd = seen.nodes.get(member.name), seen.etcd.get(member.name)
    if not isinstance(node, NodeState) or not isinstance(etcd, NoAnswer) or etcd.kind != Unreachable.kind:
        return False
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    runs = unit.state in {"active", "activating", "deactivating"} and not unit.assert_failed
    return runs and node.has_database(settings.etcd.data_dir) and not find_damage_message(node)


def list_starting_members(case: DiagnosisContext) -> tuple[str, ...]:
    """List the members that will probably serve by themselves."""
    if case.waited or not (case.seen.has_quorum or may_soon_serve(case.settings, case.seen)):
        return ()
    starting = [each.name for each in case.settings.members if is_member_starting(case.settings, each, case.seen)]
    ill = {cause.member for cause in case.causes} if starting else set()
    return tuple(
        name for name in starting if name not in ill and not reports_failure(case.seen.reachable[name].signs.words)
    )


def list_restarting_members(case: DiagnosisContext) -> tuple[str, ...]:
    """List the starting members that systemd or a kubelet is still busy with. One that runs already may hang."""
    return tuple(
        name for name in list_starting_members(case) if case.unit(case.seen.reachable[name]).state != "active"
    )


def list_restarting_pods(case: DiagnosisContext, name: str) -> tuple[str, ...]:
    """List the roles of the control plane that a node's kubelet is about to start: they end when etcd is away."""
    if case.waited or name not in case.seen.reads or name in find_stopped_kubelets(case.settings, case.seen):
        return ()
    states = {process: unit.state for process, unit in case.seen.reachable[name].units.items()}
    return tuple(
        each.role
        for each in case.settings.control_plane
        if get_process(each.process).is_run_by_kubelet and states.get(each.process) == "activating"
    )


def list_stale_leases(case: DiagnosisContext) -> dict[str, LeaderLease]:
    """Return by role the Leases that stand still.

    A controller that takes another Lease or none may have left its old one behind.
    """
    if not case.expects_api or not case.seen.reachable:
        return {}
    elsewhere = {each.role for each in list_elections(case) if each.lease != each.role}
    answers = (each for each in case.apis.values() if isinstance(each, ApiHealth))
    leases = sorted((pair for each in answers for pair in each.leases.items()), key=lambda each: each[1].renewed_at)
    return {
        role: lease
        for role, lease in sorted(dict(leases).items())
        if role not in elsewhere and compute_lease_age_s(case, lease) > LEASE_STALE_S
    }


def list_elections(case: DiagnosisContext) -> list[LeaderElection]:
    return [each for node in case.seen.reachable.values() for each in list_leader_elections(case.settings, node)]


def compute_lease_age_s(case: DiagnosisContext, lease: LeaderLease) -> float:
    """Count by the earliest clock, so that neither a wrong clock nor a slow node makes a Lease look old."""
    times = (case.seen.asked_at, *(node.now for node in case.seen.reachable.values()))
    return min(filter(None, times), default=0.0) - lease.renewed_at


def is_api_silent(case: DiagnosisContext) -> bool:
    """Tell whether no API server answers although Kubernetes should work. A refusal is an answer.

    A member that hangs also holds up the API servers that use it.
    """
    silences = (isinstance(each, NoAnswer) and each.kind not in API_REFUSAL_KINDS for each in case.apis.values())
    return case.expects_api and not case.gone and bool(case.apis) and all(silences)


def describe_awaited(case: DiagnosisContext) -> str:
    """Say what is about to start; "" if waiting would change nothing."""
    seen = case.seen
    awaited = [f"etcd on {name}" for name in list_starting_members(case)]
    awaited += [f"{role} on {name}" for name in sorted(seen.reachable) for role in list_restarting_pods(case, name)]
    awaited += [f"a leader of {role}" for role in list_stale_leases(case)]
    awaited += ["an API server"] * is_api_silent(case)
    electing = not seen.has_quorum and len(seen.answering) >= seen.quorum and len(seen.cluster_ids) == 1
    return ", ".join(awaited) or "a leader" * (electing and not any(each.alarms for each in seen.answering.values()))


def advise_waiting(case: DiagnosisContext) -> Advice:
    return advise("inspect", case.name, "--wait")
