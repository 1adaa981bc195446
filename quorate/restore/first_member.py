"""The restore of a lost quorum that starts one member first, and lets the others join it as learners.

Its steps are those of every restore and those of `replace-member`, in another order. The first member is built beside
the old data, so that data is kept, the cluster gets a new id, and the revision is raised.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import pairwise
from urllib.parse import urlsplit

from quorate.cluster.data_source import BARE, IN_PLACE, STAGED, MemberSource, RestoreOrigin, format_log_position
from quorate.cluster.lost_data import is_data_deleted
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput
from quorate.common.quantities import format_seconds
from quorate.engine.approved_plan import FirstMember, LastAnswer, NodePlan, Step, WaitingNode, assign_step
from quorate.engine.plan import Plan
from quorate.engine.step_results import StepResult
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import compute_cluster_id, compute_member_id, parse_vendor_version
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import WAL_BYTES, compute_staging_bytes
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.firewall.block_removed import BlockedAddresses, list_member_addresses
from quorate.node.firewall.client_firewall import has_initial_corruption_check
from quorate.node.flags.etcd_servers_flag import get_etcd_servers
from quorate.node.join.member_join import build_joining_etcd
from quorate.node.programs.etcd_release import get_image_version
from quorate.node.programs.restore_tool import IMAGE_ETCD
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.restore.gates import get_newest_version, list_old_tools, list_tool_versions
from quorate.restore.moments import DISCARD_FOLD_STEP
from quorate.restore.node_plans import build_node_plan, equip_to_join
from quorate.restore.replace_member import REPLACE_STEPS, START_MEMBER_API_STEP
from quorate.restore.runbook import (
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


# Decide whether a restore can start one member first, and whether its stopped data is still that of the plan.

LOG_FILES = 6  # that a copy of a member's data has at most, with the default of `--max-wals`


@dataclass(frozen=True)
class AdvancedLogs(StepResult):
    items: dict[str, str] | None = None  # by member, how far its log has gone since the plan


def is_single_member_safe(version: str) -> bool:
    """Tell whether a single member confirms a write only when it is on the disk (etcd issue 14370)."""
    _, minor, patch = parse_vendor_version(version)
    return minor >= 6 or (minor == 5 and patch >= 5) or (minor == 4 and patch >= 21)


def list_etcd_versions(settings: Cluster, seen: ClusterState) -> list[str]:
    """List the versions that run, else those of the images, of the newest backup, or of the restore tools."""
    candidates = (
        [each.version for each in seen.answering.values()],
        [get_image_version(settings, node) for node in seen.reachable.values()],
        [get_newest_version(seen)],
        list(list_tool_versions(settings, seen).values()),
    )
    return next((each for each in candidates if each and all(each)), [])


def can_start_one_member(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether the cluster and its nodes allow it, whatever the source is."""
    if seen.has_quorum or settings.distribution or list_old_tools(settings, seen):
        return False
    versions = list_etcd_versions(settings, seen)
    # The logs are read after the stop, and sudo would record them.
    is_logged = any(node.is_sudo_logged for node in seen.reachable.values())
    return bool(versions) and all(map(is_single_member_safe, versions)) and not is_logged


def can_restore_in_place(settings: Cluster, seen: ClusterState, source: MemberSource, origin: RestoreOrigin) -> bool:
    """Tell whether a member's files are enough, and have room. Otherwise its data is copied before anything stops."""
    node, log = seen.reachable[source.member], seen.log_positions.get(source.member)
    if source.operation or source.how == BARE or not (isinstance(log, LogPosition) and log.cluster_id):
        return False
    if is_data_deleted(settings, node) or not node.has_database(settings.etcd.data_dir):
        return False
    needed_bytes = compute_staging_bytes(origin.size_bytes) + LOG_FILES * WAL_BYTES  # with a copy for a replay
    return node.spaces.get(settings.etcd.data_dir, 0) >= needed_bytes


def list_api_nodes(
    settings: Cluster, seen: ClusterState, first: Member, staying: tuple[Member, ...]
) -> Iterator[str]:
    """List the nodes whose API server names the first member by an address that is not loopback."""
    process = next((each.process for each in settings.control_plane if each.role == API_SERVER_PROGRAM), "")
    addresses = {urlsplit(url).netloc for url in first.remote_client_urls}
    for member in staying:
        servers = get_etcd_servers(seen.reachable[member.name].units.get(process, UnitState(process)))
        if addresses & {urlsplit(url).netloc for url in servers}:
            yield member.name


def describe_advanced_logs(planned: Mapping[str, LogPosition], stopped: Mapping[str, LogPosition]) -> dict[str, str]:
    """Describe by member the logs that only a quorum can have advanced since the plan.

    A leader without a quorum still appends entries for a moment, and a clean stop writes a later commit index. But a
    new term needs an election, and the commit of a new entry needs a majority. A member whose log the plan has not
    seen is compared with the furthest one.
    """
    furthest = max(planned.values(), key=lambda each: each.order, default=LogPosition())
    return {
        name: f"{name} {format_log_position(now)}, and had them up to index {then.index} of term {then.term}"
        for name, now in sorted(stopped.items())
        if now.may_have_writes
        and (
            now.term > (then := planned.get(name, furthest)).term
            or now.commit > max(then.index, then.commit, furthest.index)
        )
    }


def compute_new_id(plan: Plan) -> str:
    """Compute the id of the restored cluster, which follows from its first member."""
    (first,) = plan.list_step_nodes(plan.get_step("start"))
    return compute_cluster_id([compute_member_id(first.peer_urls, plan.token)])


def mark_running_members(plan: Plan, names: Collection[str]) -> Plan:
    """Let an undo start these members too. They have come back after the plan, and the restore has stopped them."""
    node_plans = tuple(
        replace(each, etcd=replace(each.etcd, before="activating"))
        if each.member in names and each.etcd.before != FROZEN_STATE
        else each
        for each in plan.chosen.shares
    )
    return replace(plan, chosen=replace(plan.chosen, shares=node_plans))


def advise_next_source(plan: Plan) -> str:
    """Advise the restore with the least loss that does not need the damaged member; "" if the plan knows none."""
    damaged = plan.chosen.source.member if plan.chosen.source else ""
    without = (word for name in plan.chosen.without for word in ("--without", name))
    way = next((each for each in plan.ways if each.source and each.member != damaged), None)
    return str(way.advice.with_arguments(*without)) if way else ""
