"""The runbook `maintain`: remove old revisions, defragment one member after another, disarm the alarm NOSPACE.

While the alarm CORRUPT is left over, it only disarms that one.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from math import ceil

from quorate.cluster.data_source import is_alarm_left_over
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.common.quantities import format_size
from quorate.engine.approved_plan import Step, StepDetail
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.etcd.consistency_checks import describe_hashes
from quorate.etcd.defragmentation import (
    describe_unsound_versions,
    estimate_defragmentation_s,
    is_defragmentation_worthwhile,
    list_members_above,
    needs_drain,
)
from quorate.etcd.members import HashKV
from quorate.node.data.free_space import format_mib
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.restore.distributions import UNTRIED_GATE
from quorate.restore.environment_gates import QUOTA_PART_MAX, get_quota_bytes
from quorate.restore.freeze import build_fence_plan, require_unclaimed
from quorate.restore.runbook import CLAIM_STEP, READY_STEP, RELEASE_STEP
from quorate.rolling.api_servers import list_api_processes, plan_drains
from quorate.rolling.rolling_gates import ROLLING_GATES, RollingContext
from quorate.rolling.rolling_plan import BACKUP_STEP, COMPARE_STEP, build_api_plan, build_member_plan
from quorate.runbooks.table import get_runbook

# The gates of a maintenance: reasons not to defragment, checked before anything is changed.

COPY_FACTOR = 1.1  # of the data: etcd writes it into a second file, and goes on writing meanwhile
COPY_FACTOR_NOSPACE = 0.1  # old revisions fill most of the file then, and are removed before the copy is made


def check_room(case: RollingContext) -> str:
    """Refuse if the copy cannot fit. Each member is checked again right before it is defragmented."""
    factor, found = COPY_FACTOR_NOSPACE if case.nospace else COPY_FACTOR, []
    for name, etcd in case.up.items():
        node, data_dir = case.seen.reachable.get(name), case.settings.etcd.data_dir
        free, needed = node.spaces.get(data_dir) if node else None, int(factor * etcd.db_in_use_bytes)
        if free is not None and free < needed:
            found.append(f"{format_mib(free)} are free at {data_dir} on {name}, {format_mib(needed)} are needed")
    return "; ".join(found)


def check_versions(case: RollingContext) -> str:
    """Refuse versions whose defragmentation can damage data."""
    return describe_unsound_versions(case.up)


def check_liveness_probes(case: RollingContext) -> str:
    """Refuse if the kubelet would kill a member: its probe gets no answer during a defragmentation."""
    found = []
    for name, etcd in case.up.items():
        node = case.seen.reachable.get(name)
        unit = node.units.get(case.settings.etcd.process) if node else None
        patience_s = unit.manifest.probe_s if unit and unit.manifest else 0.0
        takes_s = estimate_defragmentation_s(etcd)
        if patience_s and takes_s > patience_s:
            found.append(f"{name}: up to {takes_s:.0f} s, and its liveness probe gives up after {patience_s:.0f} s")
    return "; ".join(found)


def check_benefit(case: RollingContext) -> str:
    """Refuse if little is free, unless the quota is near: etcd counts old revisions as in use."""
    if case.nospace or is_near_quota(case) or any(is_defragmentation_worthwhile(each) for each in case.up.values()):
        return ""
    sizes = ", ".join(
        f"{name} uses {format_size(each.db_in_use_bytes)} of {format_size(each.db_bytes)}"
        for name, each in case.up.items()
    )
    if not sizes:
        return "no member answers, so the space that could be freed is unknown"
    return f"there is little to free: {sizes}; what old revisions take of that is unknown"


def is_near_quota(case: RollingContext) -> bool:
    """Tell whether a database is so full that `quorate inspect` advises a maintenance."""
    quotas = {name: get_quota_bytes(case.settings, case.seen, name, case.get_node(name)) for name in case.up}
    return bool(list_members_above(case.up, quotas, QUOTA_PART_MAX))


def check_other_members(case: RollingContext) -> str:
    if case.nospace or len(case.members) > 1:
        return ""
    return "with a single member, reads and writes wait during the defragmentation"


MAINTAIN_GATES: GateTable[RollingContext] = (
    *ROLLING_GATES,
    GateRule("no-room", check_room, Override.NEVER),
    GateRule("defrag-unsound", check_versions, Override.ALLOWED),
    GateRule("probe-kills", check_liveness_probes, Override.ALLOWED),
    GateRule("not-worth-it", check_benefit, Override.ALLOWED),
    GateRule("single-member", check_other_members, Override.ALLOWED),
)
MAINTAIN_GATE_IDS = list_gate_ids(MAINTAIN_GATES)
# Only these apply while the alarm CORRUPT is left over, because nothing but the alarm is changed then.
DISARM_GATE_IDS = frozenset({"not-mounted", "mixed-ids", "impostor", "member-down", "node-unreachable"})


def list_maintain_gates(case: RollingContext) -> Iterator[Gate]:
    """List every gate that refuses, in the order of MAINTAIN_GATES.

    Under an alarm etcd refuses writes, so a person may decide not to wait for a lost member.
    """
    disarms = is_alarm_left_over(case.seen, case.hashes)
    for rule in (each for each in MAINTAIN_GATES if not disarms or each.id in DISARM_GATE_IDS):
        override = Override.ALLOWED if rule.id == "member-down" and (case.nospace or disarms) else rule.override
        yield from replace(rule, override=override).judge_case(case)


# The plan: its steps and its notes.

DEFRAGMENT_STEP = Step(
    "defrag",
    "Defragment one member after another",
    "members.defragment",
    "cluster",
    patience_s=3600,
    expected_s=15,
    may_skip=True,
)
DISARM_STEP = Step("disarm", "Disarm the NOSPACE alarm", "members.disarm", "cluster", patience_s=60, may_skip=True)
MAINTAIN_STEPS = (
    CLAIM_STEP,
    BACKUP_STEP,
    Step(
        "compact",
        "Remove old revisions",
        "members.compact",
        "cluster",
        patience_s=900,
        expected_s=3,
        commits=True,
        may_skip=True,
    ),
    DEFRAGMENT_STEP,
    DISARM_STEP,
    COMPARE_STEP,
    READY_STEP,
    RELEASE_STEP,
)
DISARM_CORRUPT_STEP = Step(
    "disarm-corrupt",
    "Compare the members again, and disarm the CORRUPT alarm",
    "members.disarm_corrupt",
    "cluster",
    patience_s=900,
)


def plan_maintain(request: OperationRequest, seen: ClusterState, hashes: Mapping[str, HashKV | NoAnswer]) -> Plan:
    """Plan a step for each member that answers; Busy if an operation has claimed a node."""
    require_unclaimed(request.cluster, seen)
    case = RollingContext(request, seen, hashes)
    refusals, overridden = split_gates(list_maintain_gates(case), request.overrides)
    node_plans = tuple(
        build_member_plan(case, member)
        for member in case.members
        if member.name in (seen.reachable if case.settings.has_nodes else case.up)
    )
    if is_alarm_left_over(seen, hashes):
        disarm = replace(DISARM_CORRUPT_STEP, detail=StepDetail(case.serving))
        claimed = (CLAIM_STEP, disarm, RELEASE_STEP) if case.settings.has_nodes else (disarm,)
        whole = build_fence_plan(request, seen, "maintain", claimed, node_plans)
        return replace(
            whole,
            refusals=refusals,
            overridden=overridden,
            changes=(f"the alarm CORRUPT is disarmed; it names no present member ({describe_hashes(hashes)})",),
            losses=("nothing",),
            afterwards=("the members hold the same data, so the alarm CORRUPT was disarmed; no space was freed",),
            leaves_fault=bool(case.silent_members) or case.nospace,
        )
    steps = tuple(select_maintain_steps(case, backs_up=all(gate.id != "no-backup" for gate in overridden)))
    draining = {each.node for step in steps if step.detail for each in step.detail.drains}
    node_plans += tuple(build_api_plan(case, each) for each in case.settings.api_servers if each.name in draining)
    whole = build_fence_plan(request, seen, "maintain", steps, node_plans, asks_api=True, stopped=case.silent_members)
    return replace(
        whole,
        refusals=refusals,
        overridden=overridden,
        seen=(*whole.seen, *describe_databases(case), *case.describe_uncompared()),
        losses=(
            "no key, only former values of keys: clients that watch from an older revision list all keys again",
            *describe_waits(case, draining),
        ),
        recent_backup=case.recent_backup.id if case.recent_backup else "",
    )


def select_maintain_steps(case: RollingContext, *, backs_up: bool) -> Iterator[Step]:
    """Give each member that answers a step of its own, in the order of names: the leader may change at any time."""
    for step in MAINTAIN_STEPS:
        if step in {CLAIM_STEP, RELEASE_STEP} and not case.settings.has_nodes:
            continue
        if step is DEFRAGMENT_STEP:
            for name in sorted(case.up):
                detail = StepDetail(case.serving, drains=drains) if (drains := plan_drains(case, name)) else None
                yield replace(step, key=f"{step.key}:{name}", title=f"Defragment {name}", member=name, detail=detail)
        elif (step is not BACKUP_STEP or backs_up) and (step.key != "ready" or case.settings.kubernetes):
            yield step


def describe_waits(case: RollingContext, draining: set[str]) -> Iterator[str]:
    """Tell what clients of each API server notice while a member is defragmented."""
    if not case.up:
        return
    largest = max(case.up.values(), key=estimate_defragmentation_s)
    moving = draining if needs_drain(largest) else set()
    if moving:
        yield (
            f"the API servers on {', '.join(sorted(moving))} are disconnected from each member for its turn, and use "
            "the others; a write that is under way at that moment may fail"
        )
    apis = [api.node for api in list_api_processes(case)]
    if get_etcd_process(case.settings).runs_control_plane:  # each API server uses only the member beside it
        apis = sorted(case.up)
    if waiting := [node for node in apis if node not in moving]:
        yield (
            f"requests to the API servers on {', '.join(waiting)} wait up to "
            f"{ceil(estimate_defragmentation_s(largest))} s while a member that they use is defragmented"
        )


def describe_databases(case: RollingContext) -> Iterator[str]:
    for name, each in sorted(case.up.items()):
        yield f"{name}: {format_size(each.db_in_use_bytes)} of {format_size(each.db_bytes)} are in use"
    if case.recent_backup:
        yield f"{case.recent_backup.id} is younger than an hour, so no new backup is taken"


RUNBOOK = get_runbook("maintain")
PROCEDURE = Procedure(steps=MAINTAIN_STEPS, result=OperationResult, gates=(*MAINTAIN_GATE_IDS, UNTRIED_GATE))
