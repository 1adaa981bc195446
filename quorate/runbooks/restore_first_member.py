"""The restore of a lost quorum that starts one member first, and lets the others join it as learners.

Its steps are those of every restore and those of `replace-member`, in another order. The first member is built beside
the old data, so that data is kept, the cluster gets a new id, and the revision is raised.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise

from quorate.cluster.data_source import IN_PLACE, STAGED, MemberSource
from quorate.database.wal import LogPosition
from quorate.engine.approved_plan import NodePlan, Step, assign_step
from quorate.engine.first_member import FirstMember, LastAnswer, WaitingNode
from quorate.engine.plan import Plan
from quorate.errors import BadInput
from quorate.inventory.machines import Member
from quorate.node.firewall.block_removed import BlockedAddresses, list_member_addresses
from quorate.node.firewall.peer_firewall import has_initial_corruption_check
from quorate.node.join.member_join import build_joining_etcd
from quorate.node.programs.restore_tool import IMAGE_ETCD
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.restore.first_member import can_restore_in_place, can_start_one_member, list_api_nodes
from quorate.restore.moments import DISCARD_FOLD_STEP
from quorate.restore.node_plans import build_node_plan, equip_to_join
from quorate.runbooks.replace_member import REPLACE_STEPS, START_MEMBER_API_STEP
from quorate.runbooks.restore import (
    EQUIP_STEP,
    MEMBER_SNAPSHOT_STEPS,
    READY_STEP,
    REHEARSAL_STEPS,
    STOP_SOURCE_STEP,
    UNEQUIP_STEP,
    RestoreContext,
    insert_after,
    insert_before,
    list_etcd_ports,
)
from quorate.text.quantities import format_seconds

ANSWER_STEP = Step("ask", "Count the keys of the member", "members.ask", "cluster", patience_s=30, is_beside=True)
LOGS_STEP = Step("logs", "Check that no quorum has come back", "members.read_logs", "cluster")
BUILD_STEP = Step(
    "stage",
    "Restore the member's own database beside its data",
    "nodes.stage_own",
    "first",
    undo="nodes.discard_own",
    patience_s=1800,
    keeps=True,
)
_REPLACE_STEPS = {step.key: step for step in REPLACE_STEPS}
JOIN_STEPS = (
    *(_REPLACE_STEPS[key] for key in ("add", "join")),
    replace(_REPLACE_STEPS["swap"], title="Put the data in place"),
    *(_REPLACE_STEPS[key] for key in ("start", "promote")),
)
AGREE_STEP = replace(_REPLACE_STEPS["verify"], key="agree", title="Compare the members", patience_s=300)
FIRST_MEMBER_KEYS = frozenset({"equip", "stage", "start", "admit", "start-api", "unbar"})
# These steps of the usual order are not needed, or get another place.
MOVED_KEYS = frozenset(
    {"compare", *(each.key for each in (EQUIP_STEP, UNEQUIP_STEP, DISCARD_FOLD_STEP, STOP_SOURCE_STEP))}
    | {each.key for each in MEMBER_SNAPSHOT_STEPS}
)


def plan_first_member(plan: Plan, aim: RestoreContext) -> Plan | None:
    """Turn the plan of a restore into one that starts one member first; None if that is not possible."""
    settings, seen, source = aim.settings, aim.seen, aim.source
    if any(each.name not in seen.reachable for each in aim.staying) or not can_start_one_member(settings, seen):
        return None
    if source and not can_restore_in_place(settings, seen, source, aim.origin):
        return None
    needed_there = source or plan.chosen.rehearsal
    first = settings.member(needed_there.member, aim.request.cluster) if needed_there else aim.staying[0]
    try:
        waiting = tuple(build_waiting_node(aim, each) for each in aim.staying if each != first)
        scratch = build_temporary_etcd(settings, first, seen.reachable[first.name]) if source else None
    except BadInput:  # a node lacks etcd's program, or its certificates are unknown
        return None
    # The state of the member is left out, so that the digest stays when it ends or starts again.
    source = MemberSource(first.name, IN_PLACE, scratch) if source else None
    own = build_node_plan(aim.request, first, seen, source or plan.chosen.rehearsal, aim.gone)
    order = FirstMember(first.name, waiting, tuple(list_api_nodes(settings, seen, first, aim.staying)))
    node_plans = tuple(
        drop_grace(own if each.member == first.name else equip_waiting(aim, each, order.get_waiting(each.member)))
        for each in plan.chosen.shares
    )
    steps = order_steps(plan.chosen.steps, order, node_plans, is_in_place=bool(source))
    rehearsal = plan.chosen.rehearsal
    if source and settings.etcd.auth:  # no snapshot is taken that would try the password
        rehearsal = MemberSource(first.name, STAGED, scratch)
        for step in REHEARSAL_STEPS:
            steps = insert_before("swap", step, steps)
    status = seen.answering.get(first.name) if source else None
    return replace(
        plan,
        chosen=replace(
            plan.chosen, source=source, shares=node_plans, steps=steps, rehearsal=rehearsal, first_member=order
        ),
        size_bytes=aim.origin.size_bytes,
        log_positions={name: each for name, each in seen.log_positions.items() if isinstance(each, LogPosition)},
        last_answer=LastAnswer(status.revision, status.raft_applied) if status else None,
        quorum=tuple(describe_scans_at_start(aim, order)),
    )


def build_waiting_node(aim: RestoreContext, member: Member) -> WaitingNode:
    others = {each.name: each.peer_urls for each in aim.staying if each != member}
    blocked = BlockedAddresses(
        tuple(list_member_addresses((member,))),
        list_etcd_ports(aim.settings),
        get_etcd_process(aim.settings).starting_unit,
    )
    joiner = build_joining_etcd(aim.settings, member, aim.seen.reachable[member.name], others)
    return WaitingNode(member.name, joiner, blocked, member.remote_client_urls)


def equip_waiting(aim: RestoreContext, node_plan: NodePlan, waiting: WaitingNode) -> NodePlan:
    node = aim.seen.reachable[waiting.member]
    return equip_to_join(aim.settings, node, node_plan, needs_etcd=waiting.joiner.binary == IMAGE_ETCD)


def drop_grace(node_plan: NodePlan) -> NodePlan:
    """Stop the control plane at once. An API server can end no request without a quorum, so waiting is useless."""
    return replace(
        node_plan, control=tuple(replace(each, grace_s=min(each.grace_s, 0.1)) for each in node_plan.control)
    )


def order_steps(
    usual: tuple[Step, ...], order: FirstMember, node_plans: tuple[NodePlan, ...], *, is_in_place: bool
) -> tuple[Step, ...]:
    """Leave before `admit` only what the first member needs."""
    by_member = {each.member: each for each in node_plans}
    first = by_member[order.member]
    steps = tuple(assign_to_first(step) for step in usual if step.key not in MOVED_KEYS)
    if first.needs_programs:
        steps = insert_after("claim", assign_to_first(EQUIP_STEP), steps)
    if is_in_place:
        steps = insert_before("swap", BUILD_STEP, tuple(step for step in steps if step.key != BUILD_STEP.key))
        steps = insert_after("bar", ANSWER_STEP, steps)
    steps = insert_before("swap", replace(LOGS_STEP, is_beside=is_in_place), steps)
    if first.control:
        steps = insert_after("start-api", READY_STEP, steps)
    joins = tuple(list_join_steps([by_member[each.member] for each in order.waiting]))
    for step in (*joins, *(each for each in usual if each.key == DISCARD_FOLD_STEP.key)):
        steps = insert_before("verify-api" if first.control else find_step_after_admission(usual), step, steps)
    if any(each.needs_programs for each in node_plans):
        steps = insert_before("unbar", UNEQUIP_STEP, steps)
    return steps


def find_step_after_admission(steps: tuple[Step, ...]) -> str:
    return next(later.key for step, later in pairwise(steps) if step.admits)


def assign_to_first(step: Step) -> Step:
    """A control plane that does not start must not keep the cluster at one member, so its steps can be skipped."""
    step = replace(step, may_skip=True) if step.key in {"start-api", "verify-api"} else step
    return replace(step, place="first") if step.key in FIRST_MEMBER_KEYS else step


def list_join_steps(node_plans: list[NodePlan]) -> Iterator[Step]:
    """List the trials of all nodes, and then one join after another. A trial needs a member that answers."""

    def assign(step: Step, node_plan: NodePlan, *, is_beside: bool = False) -> Step:
        return assign_step(replace(step, undo="", may_skip=True, is_beside=is_beside), node_plan.member)

    equipped = [each for each in node_plans if each.needs_programs]
    yield from (assign(EQUIP_STEP, each, is_beside=each != equipped[0]) for each in equipped)
    yield from (assign(_REPLACE_STEPS["check"], each, is_beside=each != node_plans[0]) for each in node_plans)
    for each in node_plans:
        yield from (assign(step, each) for step in JOIN_STEPS)
        if each.control:
            yield assign(START_MEMBER_API_STEP, each)
        yield assign(_REPLACE_STEPS["unbar"], each)
    if node_plans:
        yield AGREE_STEP


def describe_scans_at_start(aim: RestoreContext, order: FirstMember) -> Iterator[str]:
    units = (aim.seen.reachable[each.member].units.get(aim.settings.etcd.process) for each in order.waiting)
    if any(unit and has_initial_corruption_check(unit.flags) for unit in units):
        yield "the corruption check of each starting member makes the others scan, which pauses their writes"


def describe_order(plan: Plan) -> Iterator[str]:
    """Say who serves first, and for how long the cluster then survives no failure, by the estimate of the plan."""
    order, keys = plan.chosen.first_member, [step.key for step in plan.chosen.steps]
    if not (order and order.waiting):
        return

    def format_span(after: str, until: str) -> str:
        steps = plan.chosen.steps[keys.index(after) + 1 if after else 0 : keys.index(until) + 1]
        return format_seconds(sum(map(plan.get_expected_s, steps)))

    second, *others = names = [each.member for each in order.waiting]
    yield f"{order.member} serves first, after about {format_span('', 'admit')}; then these join: {', '.join(names)}"
    yield (
        f"for about {format_span('admit', f'join:{second}')}, only the disk of {order.member} has the new writes, "
        f"until {second} has caught up or a new backup is stored"
    )
    if others:
        both_s = format_span(f"promote:{second}", f"promote:{others[0]}")
        yield f"for about {both_s}, two members vote, and a failure of either one stops the cluster"
