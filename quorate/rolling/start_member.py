"""The runbook `start-member`: start one member whose process has failed, once, and see it vote."""

from dataclasses import dataclass, replace

from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.engine.approved_plan import Step, StepDetail, assign_step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates, omit_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import MemberOptions
from quorate.engine.plan import Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.supervision.supervised_processes import get_process
from quorate.restore.environment_gates import build_mount_gate
from quorate.restore.freeze import build_fence_plan, require_unclaimed
from quorate.restore.runbook import CLAIM_STEP, RELEASE_STEP
from quorate.rolling.rolling_gates import ROLLING_GATES, RollingContext
from quorate.rolling.rolling_plan import build_member_plan
from quorate.runbooks.table import get_runbook

START_STEP = Step(
    "start",
    "Start etcd and wait until the member votes",
    "members.start_failed",
    "cluster",
    undo="members.stop_again",
    patience_s=300,
    expected_s=12,
)
START_STEPS = (CLAIM_STEP, START_STEP, replace(RELEASE_STEP, commits=True))


@dataclass(frozen=True, slots=True)
class StartContext(RollingContext):
    """A request to start one member."""

    request: OperationRequest[MemberOptions]


def explain_not_failed(unit: UnitState) -> str:
    """Say why a process is not for Quorate to start; "" if it has failed by itself."""
    if get_process(unit.unit).is_run_by_kubelet:
        return "a static pod is started by its kubelet"
    if unit.load == "masked" or unit.file_state.startswith(("disabled", "masked")):
        return f"{unit.unit} is {unit.file_state}: a person has decided that it does not run"
    if unit.assert_failed:
        return f"{unit.unit} is barred from starting"
    if unit.state == "failed" and unit.result == "timeout":
        return f"{unit.unit} was killed after a timeout, which a person's stop may have caused"
    return "" if unit.state == "failed" else f"{unit.unit} is {unit.state}, not failed"


def check_failed(case: StartContext) -> str:
    name = case.request.options.member
    return silent.reason if (silent := case.seen.unreachable.get(name)) else explain_not_failed(case.get_unit(name))


def check_data(case: StartContext) -> str:
    name = case.request.options.member
    node = case.seen.reachable.get(name)
    if node is None or node.unmounted or node.has_database(case.settings.etcd.data_dir):
        return ""
    return f"{name} has no data: `quorate replace-member {case.request.cluster} {name}`"


def check_causes(case: StartContext) -> str:
    causes = (
        each for each in find_outage_causes(case.settings, case.seen) if each.member == case.request.options.member
    )
    return "; ".join(f"{each} (`{each.advice}`)" for each in causes)


START_GATES: GateTable[StartContext] = (
    *omit_gates(ROLLING_GATES, "learner", "member-down", "members-differ", "no-backup", "not-mounted"),
    build_mount_gate(lambda case: (case.seen, (*case.up, case.request.options.member))),
    GateRule("not-failed", check_failed, Override.NEVER),
    GateRule("no-data", check_data, Override.NEVER),
    GateRule("cause-not-removed", check_causes, Override.ALLOWED),
)


def plan_start(request: OperationRequest[MemberOptions], seen: ClusterState) -> Plan:
    require_unclaimed(request.cluster, seen)
    case, name = StartContext(request, seen, {}), request.options.member
    refusals, overridden = split_gates(list_gates(START_GATES, case), request.overrides)
    start = assign_step(START_STEP, name, StepDetail(case.serving, restarts=(ETCD_PROGRAM,)))
    steps = tuple(start if step is START_STEP else step for step in START_STEPS)
    node_plans = tuple(
        build_member_plan(case, each) for each in request.settings.members if each.name in {*case.up, name}
    )
    return replace(
        build_fence_plan(request, seen, RUNBOOK.name, steps, node_plans), refusals=refusals, overridden=overridden
    )


RUNBOOK = get_runbook("start-member")
PROCEDURE = Procedure(steps=START_STEPS, result=OperationResult, gates=list_gate_ids(START_GATES), plan=plan_start)
