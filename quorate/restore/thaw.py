"""The runbook `thaw`: start exactly those processes again that ran before the freeze."""

from dataclasses import replace

from quorate.cluster.history import find_cluster_setback, find_foreign_members
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import Refusal
from quorate.engine.approved_plan import NodePlan, Step
from quorate.engine.gates import GateRule, Override
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.plan import Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.restore.environment_gates import require_mounts
from quorate.restore.freeze import (
    NodeNotes,
    build_fence_node_plans,
    build_fence_plan,
    find_frozen_processes,
    is_awaiting_data,
    list_held_servers,
    require_unclaimed,
)
from quorate.restore.runbook import CLAIM_STEP, RELEASE_STEP, UNBAR_STEP

THAW_STEPS = (
    CLAIM_STEP,
    Step(
        "start",
        "Start etcd where it ran before",
        "nodes.resume",
        undo="nodes.fence",
        commits=True,
        patience_s=180,
        expected_s=3,
    ),
    Step(
        "start-api",
        "Start the control plane where it ran before",
        "nodes.resume",
        roles="control-plane",
        undo="nodes.fence",
        patience_s=180,
        expected_s=8,
    ),
    UNBAR_STEP,
    RELEASE_STEP,
)


RELEASE_CONTROLLERS_STEP = Step(
    "controllers",
    "Restart the server with its controllers",
    "servers.release_controllers",
    commits=True,
    patience_s=300,
    expected_s=20,
)


def plan_thaw(request: OperationRequest, seen: ClusterState, notes: NodeNotes) -> Plan:
    """Plan what is started on each node; Refusal if nothing is frozen. An unreachable node stays frozen."""
    require_unclaimed(request.cluster, seen)
    out = seen.left_out_by
    require_mounts(seen, seen.reachable.keys() - out.keys())
    held = tuple(each for each in list_held_servers(request.settings, seen) if each not in out)
    if held and not set(find_frozen_processes(request.settings, seen)) - set(out):
        return plan_controller_release(request, seen, notes, held)
    if out and not set(find_frozen_processes(request.settings, seen)) - set(out):
        named = ", ".join(f"{name} by {operation}" for name, operation in sorted(out.items()))
        raise Refusal(
            f"in {request.cluster} only nodes are frozen that restores have left out ({named}): after a thaw "
            "they would run with the data from before the restore",
            next=advise("replace-member", request.cluster, min(out)),
        )
    if not find_frozen_processes(request.settings, seen):
        silent = (
            f", unless {', '.join(sorted(seen.unreachable))} is, which does not answer" if seen.unreachable else ""
        )
        raise Refusal(f"no node of {request.cluster} is frozen{silent}", next=advise("inspect", request.cluster))
    stays = {*out, *(name for name in seen.nodes if is_awaiting_data(request.settings, seen, name))}
    node_plans = tuple(
        each for each in build_fence_node_plans(request, seen, notes, prepare_thaw) if each.member not in stays
    )
    foreign = {name: why for name, why in find_foreign_members(seen).items() if name not in stays}
    refusals, overridden = split_gates(IMPOSTOR_RULE.judge_case((seen, foreign)), request.overrides)
    losses = (
        *(f"{why}: everything written to it will be lost" for _, why in sorted(foreign.items())),
        *(f"{name} does not answer and is not changed" for name in sorted(seen.unreachable)),
        *(f"{name} stays stopped: {operation} has left it out" for name, operation in sorted(out.items())),
        *(f"{name} stays stopped: its etcd has no data" for name in sorted(stays - set(out))),
    )
    plan = build_fence_plan(request, seen, "thaw", THAW_STEPS, node_plans)
    return replace(plan, refusals=refusals, overridden=overridden, losses=losses)


def check_original_data(case: tuple[ClusterState, dict[str, str]]) -> str:
    """Refuse to let clients into data that is not the cluster's. The case has the evidence by member."""
    seen, foreign = case
    if foreign:
        return "; ".join(why for _, why in sorted(foreign.items()))
    setback = find_cluster_setback(seen)  # also if no disk was read in time
    return f"the data of the cluster has gone back behind {setback.describe()}" if setback else ""


# A cluster that was rebuilt on purpose has to run before `quorate backup --accept` can take it.
IMPOSTOR_RULE = GateRule("impostor", check_original_data, Override.ALLOWED)


def plan_controller_release(
    request: OperationRequest, seen: ClusterState, notes: NodeNotes, all_held: tuple[str, ...]
) -> Plan:
    """Plan the restart of one held server after another; Refusal without a quorum, which a server needs to start."""
    held = tuple(name for name in all_held if name in seen.answering)
    if not (seen.has_quorum and held):
        reason = "no held server answers" if seen.has_quorum else f"{request.cluster} has no quorum"
        raise Refusal(
            f"{reason}, so the controllers cannot be released; nothing was changed",
            next=advise("inspect", request.cluster),
        )
    node_plans = tuple(
        each for each in build_fence_node_plans(request, seen, notes, prepare_thaw) if each.member in held
    )
    step = RELEASE_CONTROLLERS_STEP
    restarts = tuple(
        replace(step, key=f"{step.key}-{name}", title=f"{step.title}: {name}", member=name) for name in held
    )
    others = sorted(each.name for each in request.settings.members if each.name not in seen.answering)
    losses = (
        "the controllers begin to act on the restored objects, so no other copy of this cluster may run",
        "each server restarts, and its API server is away meanwhile; pods keep running",
        *(("the cluster has no quorum while a server restarts",) if len(seen.answering) <= seen.quorum else ()),
        *(f"{name} does not answer and is not changed; thaw again when it runs" for name in others),
    )
    plan = build_fence_plan(request, seen, "thaw", (CLAIM_STEP, *restarts, RELEASE_STEP), node_plans)
    return replace(plan, losses=losses)


def prepare_thaw(each: NodePlan, ran: dict[str, str]) -> NodePlan:
    return replace(
        each,
        etcd=set_earlier_state(each.etcd, ran),
        control=tuple(set_earlier_state(unit, ran) for unit in each.control),
        clients=replace(each.clients, firewall=False),
    )


def set_earlier_state(unit: SupervisedProcess, ran: dict[str, str]) -> SupervisedProcess:
    """Set the state to return to. Without a note the process is started: one that stays down would be worse."""
    return replace(unit, before=ran.get(unit.unit, "active")) if unit.before == FROZEN_STATE else unit


PROCEDURE = Procedure(steps=THAW_STEPS, result=OperationResult, gates=(IMPOSTOR_RULE.id,), plan=plan_thaw)
