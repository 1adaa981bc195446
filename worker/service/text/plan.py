"""The plans of all runbooks in words, for whoever confirms or approves them."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from quorate.common.control_characters import show_on_one_line
from quorate.common.link import Link
from quorate.common.quantities import format_seconds, format_size, join_first
from quorate.continuous.log_moments import describe_moment
from quorate.continuous.object_keys import name_key
from quorate.engine.approved_plan import NodePlan, SiteMove, SnapshotRef
from quorate.engine.plan import Gate, Plan
from quorate.engine.undeletion import Omission, Untouched
from worker.service.operations.plans import get_replaced_member

NAMES_SHOWN = 3  # of objects that are left out for the same reason
HOSTS_HEADING = "what happens on each host"
POINT_OF_NO_RETURN = "point of no return: from here on, a failure waits for your decision"
NO_ROLLBACK = "no rollback is possible"


@dataclass(frozen=True, slots=True)
class PlanSection:
    """A part of a plan. A line that begins with spaces belongs to the line above it."""

    heading: str
    lines: Sequence[str]


def show_line_breaks(plan: Plan) -> Plan:
    """Keep each remark on its line. Remarks quote nodes and stores, which must not add lines to a plan."""

    def show_lines(lines: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(show_on_one_line, lines))

    def show_gates(gates: tuple[Gate, ...]) -> tuple[Gate, ...]:
        return tuple(replace(gate, evidence=show_on_one_line(gate.evidence)) for gate in gates)

    plan = replace(plan, seen=show_lines(plan.seen), changes=show_lines(plan.changes), losses=show_lines(plan.losses))
    plan = replace(plan, quorum=show_lines(plan.quorum), afterwards=show_lines(plan.afterwards))
    return replace(plan, refusals=show_gates(plan.refusals), overridden=show_gates(plan.overridden))


def list_plan_actions(plan: Plan) -> list[PlanSection]:
    """Say what the plan does, and where. Its source, its losses and its steps are described apart."""
    changes, quorum = PlanSection("what changes", plan.changes), PlanSection("the quorum", plan.quorum)
    node_plans = plan.chosen.shares
    abilities = plan.chosen.abilities
    if abilities.restores_cluster:
        heading = "at the new site" if any(node_plan.site for node_plan in node_plans) else "since the backup"
        sections = [PlanSection(heading, plan.changes), describe_restored_hosts(plan), quorum]
    elif abilities.replaces_member:
        sections = [describe_replacement(plan), quorum]
    elif abilities.restores_deleted:
        sections = list_undeleted_objects(plan)
    elif abilities.restores_versions:
        sections = list_reverted_items(plan)
    elif abilities.restores_files:
        sections = [
            describe_laid_files(plan),
            describe_lay_starts(plan),
            PlanSection("what you do by hand", plan.changes),
        ]
    elif abilities.stops_cluster or abilities.starts_cluster:
        hosts = [describe_frozen_host(plan, node_plan) for node_plan in node_plans]
        sections = [PlanSection(HOSTS_HEADING, hosts), changes, quorum]
    elif abilities.renews_certificates:
        renewals = [line for node_plan in node_plans for line in describe_renewals(node_plan)]
        sections = [PlanSection("certificates that are renewed, with their keys", renewals), changes, quorum]
    else:
        sections = [changes, quorum]
    return [each for each in sections if each.lines]


def describe_restore_source(plan: Plan, now: float) -> list[str]:
    """Describe the source of the restored data. The first line names it, and the others identify it."""
    source, snapshot = plan.chosen.source, plan.chosen.snapshot
    if plan.chosen.moment:
        moment = plan.chosen.moment.moment
        return [
            f"moment   {describe_moment(moment)}",
            f"from the backup {moment.backup} and the change log, etcd {snapshot.etcd_version}",
            f"chain hash {moment.chain_hash or 'none: the moment is the backup itself'}",
        ]
    if source is None:
        facts = f"{describe_snapshot(snapshot, now)}, etcd {snapshot.etcd_version or 'unknown'}"
        return [f"{'file    ' if plan.chosen.file else 'snapshot'} {facts}", f"sha256 {snapshot.sha256}"]
    if plan.chosen.first_member:
        return [f"from {source.member}: it is stopped, and its own database is restored beside its data"]
    if source.scratch is None:
        runs_on = any(node_plan.etcd.runs_control_plane for node_plan in plan.chosen.shares)
        when = "before the servers are stopped" if runs_on else "after the control plane was stopped"
        return [f"from {source.member}: it answers, and its snapshot is taken {when}"]
    state = f"data kept by {source.operation}" if source.operation else "it does not run"
    replay = f"a temporary {source.scratch.binary} replays a copy of {source.scratch.source} there"
    return [f"from {source.member}: {state}; {replay}, on loopback only, and sends a snapshot"]


def describe_snapshot(snapshot: SnapshotRef, now: float) -> str:
    age = "age unknown"
    if not snapshot.is_time_guessed:
        age = f"{format_seconds(now - datetime.fromisoformat(snapshot.created_at).timestamp())} old"
    return f"{show_on_one_line(snapshot.id)}, {age}, revision {snapshot.revision}, {format_size(snapshot.size_bytes)}"


def describe_restored_hosts(plan: Plan) -> PlanSection:
    """List the hosts; those with the same actions share a line."""
    hosts_by_actions: dict[tuple[str, ...], list[str]] = {}
    for node_plan in plan.chosen.shares:
        hosts_by_actions.setdefault(tuple(describe_restore_actions(plan, node_plan)), []).append(name_host(node_plan))
    lines: list[str] = []
    for actions, names in hosts_by_actions.items():
        lines += [f"{', '.join(names)}:", *(f"  {each}" for each in actions)]
    return PlanSection(HOSTS_HEADING, lines)


def name_host(node_plan: NodePlan) -> str:
    return f"{node_plan.member} ({node_plan.node.host})"


def describe_restore_actions(plan: Plan, node_plan: NodePlan) -> Iterator[str]:
    if node_plan.site:
        yield from describe_site_actions(node_plan, node_plan.site)
    else:
        data_dir = node_plan.get_data_dir(plan.operation).live
        yield f"Quorate stops {', '.join(unit.unit for unit in (node_plan.etcd, *node_plan.control))}."
        is_joining = plan.chosen.first_member and plan.chosen.first_member.member != node_plan.member
        arrival = "lets the member join as a learner" if is_joining else "puts the restored data in its place"
        yield f"It renames and keeps {data_dir}, and {arrival}."
    for tool in node_plan.uploads:
        origin = "Quorate's machine" if tool.is_local else "the store"
        yield f"temporarily gets {tool.program} {tool.version} from {origin}: {tool.key}"
    if node_plan.image:
        yield f"temporarily copied from {node_plan.image}: {', '.join(node_plan.programs)}"


def describe_site_actions(node_plan: NodePlan, site: SiteMove) -> Iterator[str]:
    """List every file by name, so that the person who approves knows what a new machine gets."""
    template = site.get_new_machine(node_plan.member).template
    certificates = "" if node_plan.etcd.distribution else " and with certificates for them"
    yield f"It gets the files of {template}, with the new addresses{certificates}:"
    yield from (f"  {show_on_one_line(path)}" for _, path in node_plan.lays)
    yield f"Quorate puts the restored data into {node_plan.data_dir}."
    yield f"It starts {', '.join(unit.unit for unit in (node_plan.etcd, *node_plan.control))}."
    if site.stopped_controllers:
        yield f"These stay stopped until `quorate thaw`: {', '.join(site.stopped_controllers)}."


def describe_replacement(plan: Plan) -> PlanSection:
    node_plan = next(node_plan for node_plan in plan.chosen.shares if node_plan.member == get_replaced_member(plan))
    former_id = (plan.chosen.replaced and plan.chosen.replaced.former) or "(no longer listed)"
    data_dir = node_plan.get_data_dir(plan.operation).live
    lines = [
        f"{name_host(node_plan)}: {node_plan.etcd.unit} stops; member {former_id} is removed and a learner added;",
        f"  {data_dir} is renamed and kept, and the data from the other members takes its place",
    ]
    return PlanSection("what happens", [*lines, *plan.changes])


def describe_laid_files(plan: Plan) -> PlanSection:
    """List every file by name, so that the person who approves knows what the node gets."""
    (node_plan,) = plan.chosen.shares
    heading = f"files for {name_host(node_plan)}, from the bundle of {plan.chosen.snapshot.id}"
    return PlanSection(heading, [path for path, _ in node_plan.lays])


def describe_lay_starts(plan: Plan) -> PlanSection:
    (node_plan,), steps = plan.chosen.shares, {step.key for step in plan.chosen.steps}
    units = (*((node_plan.etcd,) if "start" in steps else ()), *(node_plan.control if "start-api" in steps else ()))
    return PlanSection("then starts, if it does not run", [unit.unit for unit in units] or ["nothing"])


def describe_frozen_host(plan: Plan, node_plan: NodePlan) -> str:
    units = (node_plan.etcd, *node_plan.control)
    if node_plan.member in plan.members:  # only the release of held controllers has a step for each member
        actions = f"{node_plan.etcd.unit} restarts with its controllers"
    elif plan.chosen.abilities.starts_cluster:
        actions = ", ".join(
            f"{unit.unit} {'starts' if unit.before != 'inactive' else 'stays stopped'}" for unit in units
        )
    else:
        actions = f"{', '.join(unit.unit for unit in units)} stop and cannot start until `quorate thaw`"
    return f"{name_host(node_plan)}: {actions}"


def describe_renewals(node_plan: NodePlan) -> Iterator[str]:
    """List the certificates that a node gets anew, with the addresses that the old ones lack."""
    yield f"{name_host(node_plan)}:"
    for each in node_plan.renews:
        adds = f", also for {', '.join(each.adds)}" if each.adds else ""
        yield f"  {each.cert}{adds}, signed with {each.signer.key}"


def describe_undelete_scope(plan: Plan) -> str:
    assert plan.chosen.undeletion
    if prefix := plan.chosen.undeletion.prefix:
        return f"keys under {show_on_one_line(prefix)}"
    namespace = plan.chosen.undeletion.namespace
    return f"namespace {namespace}" if namespace else "objects without a namespace"


def describe_undelete_source(plan: Plan) -> str:
    undeletion, backup = plan.chosen.undeletion, plan.chosen.snapshot
    assert undeletion
    state = describe_moment(undeletion.moment) if undeletion.moment else f"revision {backup.revision}"
    has_changes = (undeletion.moment and undeletion.moment.chain_hash) or undeletion.later_revisions
    return f"{state}, from the backup {backup.id}{' and the change log' if has_changes else ''}"


def list_undeleted_objects(plan: Plan) -> list[PlanSection]:
    """List every object by name, so that the person who approves knows what the cluster gets."""
    undeletion, untouched = plan.chosen.undeletion, plan.untouched or Untouched()
    assert undeletion
    namespace, volumes = undeletion.namespace, {each.claim: each.volume for each in undeletion.binds}
    through_api = set(undeletion.through_api)
    creates = [
        name.format_outside(namespace)
        + (f", with its volume {volumes[name]}" if name in volumes else "")
        + (", through the API" if name in through_api else "")
        for name in undeletion.creates
    ]
    completes = [name.format_outside(namespace) for name in undeletion.completes]
    existing = [name.format_outside(namespace) for name in untouched.existing]
    return [
        PlanSection("how", plan.changes),
        PlanSection(f"will be written ({len(undeletion.keys)})", undeletion.keys),
        PlanSection(f"will be created ({len(creates)})", creates),
        PlanSection("exists and gets its owners again", completes),
        PlanSection(f"exists and stays as it is ({len(existing)})", existing),
        PlanSection("is left out", list(group_by_reason(untouched.left_out))),
        PlanSection("when they are back", list(map(str, untouched.effects))),
        PlanSection("the deletion waits for", describe_blockers(untouched)),
    ]


def describe_blockers(untouched: Untouched) -> list[str]:
    rest = len(untouched.blockers) - NAMES_SHOWN
    shown = (each.describe_with_command() for each in untouched.blockers[:NAMES_SHOWN])
    return [*shown, f"and {rest} more objects"] if rest > 0 else list(shown)


def list_reverted_items(plan: Plan) -> list[PlanSection]:
    reversion = plan.chosen.reversion
    assert reversion
    items = [
        f"{name_key(each.key.encode())}, to revision {each.revision}: {', '.join(each.fields)}"
        for each in reversion.items
    ]
    return [
        PlanSection(f"will be reverted ({len(items)})", list(map(show_on_one_line, items))),
        PlanSection("cannot be reverted", [show_on_one_line(str(each)) for each in reversion.left_alone]),
        PlanSection("stays", [show_on_one_line(each.describe_with_command()) for each in reversion.kept]),
    ]


def group_by_reason(omissions: Iterable[Omission], shown_max: int = NAMES_SHOWN) -> Iterator[str]:
    subjects = dict[str, list[str]]()
    for each in omissions:
        subjects.setdefault(each.reason, []).append(each.subject)
    for reason, names in subjects.items():
        yield f"{join_first(names, shown_max)}: {reason}"


def mark_undo_limits(plan: Plan) -> dict[str, str]:
    """Return by step key a remark for the point of no return, and for the end of rollback. One step can be both."""
    point = next(filter(plan.list_hold_choices, plan.chosen.steps), None)
    if point is None:
        return {}
    remarks = {point.key: POINT_OF_NO_RETURN}
    if end := next(filter(plan.is_final, plan.chosen.steps), None):
        remarks[end.key] = (
            f"{POINT_OF_NO_RETURN}, and {NO_ROLLBACK}" if end is point else f"from here on, {NO_ROLLBACK}"
        )
    return remarks


def describe_undo(plan: Plan) -> str:
    """Say after which failures Quorate undoes everything; "" if even the first step is held."""
    limits = mark_undo_limits(plan)
    number = next((number for number, step in enumerate(plan.chosen.steps, 1) if step.key in limits), None)
    if number is None:
        return "If a step fails, Quorate undoes everything."
    return f"If a step before step {number} fails, Quorate undoes everything." if number > 1 else ""


def estimate_plan_time(plan: Plan) -> str:
    total = f"about {format_estimate(sum(map(plan.get_expected_s, plan.chosen.steps)))}"
    if not (estimate := plan.estimate):
        return f"{total} (a guess)"
    size, link = format_size(estimate.size_bytes), estimate.link
    if plan.chosen.first_member and plan.chosen.source:
        return f"{total} (for {size}, which stay on the nodes)"
    if link.bytes_s:
        return f"{total} (for {size}, with {describe_link(link)})"
    return f"{total} (a guess for {size}: the rate of the link is not measured)"


def describe_link(link: Link) -> str:
    round_trip = "under 1" if link.is_local else f"{1000 * link.round_trip_s:.0f}"
    mbit_s = link.bytes_s * 8 / 1e6
    return f"{mbit_s:.{1 if mbit_s < 10 else 0}f} Mbit/s and a round trip of {round_trip} ms"


def format_estimate(seconds: float) -> str:
    """`3 s`, not `3.2 s`: an estimate is not exact."""
    return format_seconds(round(seconds) or seconds).replace(".0 s", " s")
