"""The runbook `freeze`: stop etcd and its clients without changing data. `thaw` reverses it.

A cluster is frozen if its nodes are. No separate record holds that state, so no record can disagree with the nodes.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace

from quorate.cluster.comparison.observations import OBJECT_KINDS, Kind
from quorate.cluster.comparison.regressions import Announcement
from quorate.cluster.control_plane import (
    advise_manifest_removal,
    describe_duplicate_manifests,
    find_duplicate_manifests,
)
from quorate.cluster.history import find_cluster_id, find_impostor_evidence
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import Busy, Refusal
from quorate.engine.approved_plan import ApprovedPlan, NodePlan, Step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.plan import Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.inventory.models import Cluster
from quorate.node.controllers import ControllerHold
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import format_freeze_note, get_etcd_process, parse_freeze_note
from quorate.restore.distributions import UNTRIED_GATE
from quorate.restore.longer_timeout import list_ways_after_timeouts
from quorate.restore.node_plans import build_node_plan, build_supervised_process
from quorate.restore.runbook import (
    BAR_STEP,
    CLAIM_STEP,
    FENCE_API_STEP,
    FENCE_STEP,
    RELEASE_STEP,
    describe_members,
    list_processes,
    list_remaining_apis,
)
from quorate.runbooks.table import get_runbook

FREEZE_STEPS = (
    CLAIM_STEP,
    Step("note", "Record which services run", "nodes.note", patience_s=30),
    BAR_STEP,
    FENCE_API_STEP,
    FENCE_STEP,
    RELEASE_STEP,
)

NodeNotes = Mapping[str, str]  # by member, the note that an earlier freeze left on each reachable node
PrepareNode = Callable[[NodePlan, dict[str, str]], NodePlan]


def plan_freeze(request: OperationRequest, seen: ClusterState, notes: NodeNotes) -> Plan:
    """Plan what is stopped and barred on each node; Busy or Refusal if the cluster cannot be frozen."""
    require_unclaimed(request.cluster, seen)
    node_plans = build_fence_node_plans(
        request, seen, notes, lambda each, earlier: prepare_freeze(request.operation, each, earlier)
    )
    if node_plans and all(
        each.before == FROZEN_STATE for node_plan in node_plans for each in (node_plan.etcd, *node_plan.control)
    ):
        raise Refusal(f"{request.cluster} is already frozen", next=advise("thaw", request.cluster))
    if copies := find_duplicate_manifests(request.settings, seen):
        name, paths = next(iter(copies.items()))
        raise Refusal(
            describe_duplicate_manifests(request.settings, copies),
            next=advise_manifest_removal(request.settings, name, paths),
        )
    refusals, overridden = split_gates(list_gates(FREEZE_GATES, seen), request.overrides)
    return replace(
        build_fence_plan(request, seen, "freeze", FREEZE_STEPS, node_plans),
        refusals=refusals,
        overridden=overridden,
        losses=("no data; the cluster serves no client until it is thawed",),
        announced=tuple(announce_stops(request.settings)),
    )


def announce_stops(settings: Cluster) -> Iterator[Announcement]:
    """Announce that etcd and the control plane stop, and that no pod and no API server works without them."""
    yield from (Announcement(Kind.UNIT, name=each) for each in list_processes(settings))
    yield from (Announcement(kind) for kind in (Kind.STATIC_POD, Kind.POD, Kind.API_SERVER, *OBJECT_KINDS))


def build_fence_plan(
    request: OperationRequest,
    seen: ClusterState,
    runbook: str,
    steps: tuple[Step, ...],
    node_plans: tuple[NodePlan, ...],
    *,
    asks_api: bool = False,
    stopped: Collection[str] = (),
) -> Plan:
    """Build a plan that moves no data. `asks_api`: a step asks the API servers, except those beside `stopped`."""
    settings = request.settings
    kubernetes = settings.kubernetes if asks_api else None
    chosen = ApprovedPlan(
        runbook=runbook,
        cluster=request.cluster,
        cluster_id=find_cluster_id(seen),
        store=request.store,
        shares=node_plans,
        steps=select_fence_steps(settings, steps),
        overrides=tuple(sorted(set(request.overrides))),
        people=settings.approval.people,
        approvers=settings.approval.names,
        signers=settings.approval.signers,
        kubeconfig=kubernetes.kubeconfig if kubernetes else "",
        api_urls=omit_apis_of(settings, stopped) if kubernetes else (),
    )
    return Plan(
        request.operation,
        chosen,
        seen=tuple(describe_members(seen)),
        had_quorum=seen.has_quorum,
        leaves_fault=bool(stopped),
        boots={name: node.boot for name, node in seen.reachable.items() if node.boot},
        ways=list_ways_after_timeouts(request, seen),
        incident=request.incident,
        reason=request.reason,
    )


def omit_apis_of(settings: Cluster, names: Collection[str]) -> tuple[str, ...]:
    """List the URLs of the API servers that are not on the nodes of these members."""
    return list_remaining_apis(settings, tuple(each for each in settings.members if each.name in names))


def select_fence_steps(settings: Cluster, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Drop the control plane's steps if the cluster has no control plane."""
    return tuple(step for step in steps if settings.control_plane or step.roles != "control-plane")


def build_fence_node_plans(
    request: OperationRequest, seen: ClusterState, notes: NodeNotes, prepared: PrepareNode
) -> tuple[NodePlan, ...]:
    """Plan every reachable node. An unreachable one can neither be stopped nor started."""
    return tuple(
        prepared(build_node_plan(request, member, seen), parse_freeze_note(notes.get(member.name, ""))[1])
        for member in request.settings.members
        if isinstance(seen.nodes.get(member.name), NodeState)
    )


def prepare_freeze(operation: str, each: NodePlan, earlier: dict[str, str]) -> NodePlan:
    """Add the note of what runs. No firewall rule is needed, since etcd is stopped."""
    note = format_freeze_note(operation, (each.etcd, *each.control), earlier)
    return replace(each, clients=replace(each.clients, firewall=False), note=note)


def require_unclaimed(cluster: str, seen: ClusterState) -> None:
    """Raise Busy if any operation has claimed a node, whether it runs or not."""
    for name, node in sorted(seen.reachable.items()):
        if node.holder:
            raise Busy(
                f"operation {node.holder} has claimed {name}: it runs, is held, or was aborted",
                next=advise("watch", node.holder, comment="after an abort", then=advise("adopt", cluster)),
            )


def check_quorum_lost(seen: ClusterState) -> str:
    """Refuse to freeze a cluster that works. A quorum of the wrong cluster does not count as healthy."""
    if seen.has_quorum and not find_impostor_evidence(seen) and len(seen.cluster_ids) == 1:
        names = ", ".join(sorted(seen.reads))
        return f"etcd has a quorum and answers on {names}: this cluster works, and a freeze makes it unavailable"
    return ""


def check_nodes_reachable(seen: ClusterState) -> str:
    if silent := {name: each for name, each in seen.unreachable.items() if name not in seen.left_out_by}:
        reasons = "; ".join(each.reason for _name, each in sorted(silent.items()))
        return f"{', '.join(sorted(silent))} cannot be inspected, and would not be frozen: {reasons}"
    return ""


# Both can be overridden, since a thaw reverses a freeze.
FREEZE_GATES: GateTable[ClusterState] = (
    GateRule("quorum-healthy", check_quorum_lost, Override.ALLOWED),
    GateRule("node-unreachable", check_nodes_reachable, Override.ALLOWED),
)


def find_frozen_processes(settings: Cluster, seen: ClusterState) -> dict[str, tuple[str, ...]]:
    """List by member the processes that a freeze keeps from running."""
    looked = {name: list_frozen_processes(settings, node) for name, node in sorted(seen.reachable.items())}
    return {name: units for name, units in looked.items() if units and not is_awaiting_data(settings, seen, name)}


def find_parked_manifests(settings: Cluster, seen: ClusterState) -> dict[str, tuple[str, ...]]:
    """Find static pods whose manifests are parked although the member's etcd answers.

    This is no freeze, which would have stopped etcd too. Controllers that wait for their release do not count.
    """
    if are_controllers_held(settings, seen):
        return {}
    manifests = tuple(each.manifest for each in settings.control_plane if each.manifest)
    found = {
        name: tuple(each for each in manifests if each in node.units and node.units[each].assert_failed)
        for name, node in sorted(seen.reachable.items())
        if name in seen.answering
    }
    return {name: units for name, units in found.items() if units}


def are_controllers_held(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether exactly the controllers are frozen on every node, as a restore onto new machines leaves them."""
    controllers = tuple(each.process for each in settings.control_plane if each.role != API_SERVER_PROGRAM)
    frozen = {list_frozen_processes(settings, node) for node in seen.reachable.values()}
    return bool(controllers) and frozen == {controllers}


def list_held_servers(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the servers of a distribution whose controllers a restore onto new machines has switched off."""
    hold = ControllerHold(get_etcd_process(settings))
    return tuple(name for name, node in sorted(seen.reachable.items()) if hold.is_in_place(node))


def is_awaiting_data(settings: Cluster, seen: ClusterState, name: str) -> bool:
    """Tell whether etcd is barred and has no data, as on a new disk, or on a node that has not joined a restore.

    The member is not frozen: after a thaw its etcd would start an empty cluster.
    """
    node, etcd, process = seen.reachable.get(name), settings.etcd, get_etcd_process(settings)
    if node is None or node.has_database(etcd.data_dir):
        return False
    if not (process.is_run_by_kubelet or process.distribution or node.has_set_aside):
        return False
    return build_supervised_process("etcd", etcd, (), node, quorum=True).before == FROZEN_STATE


def list_frozen_processes(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    etcd = build_supervised_process("etcd", settings.etcd, (), node, quorum=True)
    control = (build_supervised_process(each.role, each, (), node, quorum=True) for each in settings.control_plane)
    return tuple(each.unit for each in (etcd, *control) if each.before == FROZEN_STATE)


RUNBOOK = get_runbook("freeze")
PROCEDURE = Procedure(
    steps=FREEZE_STEPS, result=OperationResult, gates=(*list_gate_ids(FREEZE_GATES), UNTRIED_GATE), plan=plan_freeze
)
