"""The plans of all runbooks as text, for whoever confirms or approves them."""

from dataclasses import replace
from typing import TYPE_CHECKING

from quorate.text.control_characters import show_on_one_line
from quorate.text.step_titles import reword_step_title
from worker.cli.common.context import CliContext
from worker.cli.common.output import get_colours
from worker.cli.page import format_page_hint

if TYPE_CHECKING:
    from quorate.engine.approved_plan import NodePlan
    from quorate.engine.plan import Gate, Plan
    from worker.cli.views.format import TextColours


def render_plan(plan: "Plan", here: CliContext) -> str:
    """Render the plan as its requester saw it."""
    plan = show_line_breaks(plan)
    match plan.chosen.runbook:
        case "restore":
            return render_restore_plan(plan, here)
        case "replace-member":
            return render_replace_plan(plan)
        case "lay":
            return render_lay_plan(plan)
    return render_usual_plan(plan)


def show_line_breaks(plan: "Plan") -> "Plan":
    """Keep each remark on its line. Remarks quote nodes and stores, which must not add lines to a plan."""

    def show_lines(lines: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(show_on_one_line, lines))

    def show_gates(gates: "tuple[Gate, ...]") -> "tuple[Gate, ...]":
        return tuple(replace(gate, evidence=show_on_one_line(gate.evidence)) for gate in gates)

    plan = replace(plan, seen=show_lines(plan.seen), changes=show_lines(plan.changes), losses=show_lines(plan.losses))
    plan = replace(plan, quorum=show_lines(plan.quorum), afterwards=show_lines(plan.afterwards))
    return replace(plan, refusals=show_gates(plan.refusals), overridden=show_gates(plan.overridden))


def render_usual_plan(plan: "Plan") -> str:
    """Show the steps, what is lost, and which gates refuse."""
    chosen, colour = plan.chosen, get_colours()
    parts = [
        colour(f"{chosen.runbook.upper()} {chosen.cluster}", "bold"),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
    ]
    if chosen.runbook in {"freeze", "thaw"}:
        hosts = "\n".join(format_freeze_host(plan, share) for share in chosen.shares)
        parts.append(f"what happens on each host:\n{hosts}")
    if chosen.runbook == "rotate-certificates":
        parts.append(
            "certificates that are renewed, with their keys:\n"
            + "\n".join(format_renewals(share) for share in chosen.shares)
        )
    for heading, lines in (("what changes", plan.changes), ("the quorum", plan.quorum)):
        parts += [f"{heading}:" + "".join(f"\n  {each}" for each in lines)] * bool(lines)
    parts.append("steps:\n" + format_steps(plan))
    if plan.losses:
        parts.append(colour("what will be lost:", "yellow") + "".join(f"\n  {each}" for each in plan.losses))
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {chosen.digest()}"]
    return "\n\n".join([*parts, *format_refusals(plan, colour)])


def format_freeze_host(plan: "Plan", share: "NodePlan") -> str:
    units = (share.etcd, *share.control)
    if plan.chosen.runbook == "thaw":
        what = ", ".join(
            f"{unit.unit} {'starts' if unit.before != 'inactive' else 'stays stopped'}" for unit in units
        )
    else:
        what = f"{', '.join(unit.unit for unit in units)} stop and cannot start until `quorate thaw`"
    return f"  {share.member} ({share.node.host}): {what}"


def format_renewals(share: "NodePlan") -> str:
    """List the certificates that a node gets anew, with the addresses that the old ones lack."""
    lines = [f"  {share.member} ({share.node.host}):"]
    for each in share.renews:
        adds = f", also for {', '.join(each.adds)}" if each.adds else ""
        lines.append(f"    {each.cert}{adds}, signed with {each.signer.key}")
    return "\n".join(lines)


def render_restore_plan(plan: "Plan", here: CliContext) -> str:
    """Show what will happen on which node, what is lost, and which gates refuse."""
    from worker.cli.status import render_recovery_options

    chosen, colour = plan.chosen, get_colours()
    parts = [
        f"{colour('RESTORE ' + chosen.cluster, 'bold')}  cluster {chosen.cluster_id or 'id unknown'}",
        format_source(plan),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
        *["since the backup:" + "".join(f"\n  {line}" for line in plan.changes)] * bool(plan.changes),
        f"what happens on each host:\n{format_hosts(plan)}",
        colour("what will be lost:", "yellow") + "\n" + "\n".join(f"  {line}" for line in plan.losses),
        "steps:\n" + format_steps(plan),
    ]
    if plan.ways:
        parts.append(f"ways to recover, the least loss first:\n{render_recovery_options(plan.ways, here, '  ')}")
    parts += [f"{colour('declared off', 'yellow')} {each}" for each in chosen.powered_off]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    return "\n\n".join(
        [*parts, *format_approval_need(plan, colour), f"digest {chosen.digest()}", *format_refusals(plan, colour)]
    )


def format_source(plan: "Plan") -> str:
    """Describe the source of the restored data."""
    source = plan.chosen.source
    if source is None:
        return format_snapshot(plan)
    if source.scratch is None:
        return f"from {source.member}: it answers, and its snapshot is taken after the control plane was stopped"
    what = f"data kept by {source.operation}" if source.operation else "it does not run"
    return (
        f"from {source.member}: {what}; a temporary {source.scratch.binary} replays a copy of "
        f"{source.scratch.source} there, on loopback only, and sends a snapshot"
    )


def format_snapshot(plan: "Plan") -> str:
    from datetime import UTC, datetime

    from quorate.text.quantities import format_seconds, format_size

    snapshot = plan.chosen.snapshot
    age_s = (datetime.now(UTC) - datetime.fromisoformat(snapshot.created_at)).total_seconds()
    return (
        f"snapshot {snapshot.id}, {format_seconds(age_s)} old, revision "
        f"{snapshot.revision}, {format_size(snapshot.size_bytes)}, "
        f"etcd {snapshot.etcd_version}\n         sha256 {snapshot.sha256}"
    )


def format_hosts(plan: "Plan") -> str:
    """List the hosts; those with the same steps share a line."""
    same: dict[str, list[str]] = {}
    for share in plan.chosen.shares:
        units = ", ".join(unit.unit for unit in (share.etcd, *share.control))
        what = (
            f"Quorate stops {units}.\n"
            f"    It renames and keeps {share.data(plan.operation).live}, and puts the restored data in its place."
        )
        if share.pushed:
            tool = share.pushed
            what += f"\n    temporarily gets {tool.program} {tool.version} from the store: {tool.key}"
        if share.image:
            what += f"\n    temporarily copied from {share.image}: {', '.join(share.programs)}"
        same.setdefault(what, []).append(f"{share.member} ({share.node.host})")
    return "\n".join(f"  {', '.join(names)}:\n    {what}" for what, names in same.items())


def get_replaced_member(plan: "Plan") -> str:
    assert plan.chosen.replaced
    return plan.chosen.replaced.member


def render_replace_plan(plan: "Plan") -> str:
    """Show what happens on which node, how the quorum changes, and which gates refuse."""
    chosen, colour = plan.chosen, get_colours()
    mine = next(share for share in chosen.shares if share.member == get_replaced_member(plan))
    parts = [
        colour(f"REPLACE MEMBER {mine.member} of {chosen.cluster}", "bold"),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
        f"what happens:\n{format_replace_host(plan, mine)}",
        "the quorum:\n" + "\n".join(f"  {line}" for line in plan.quorum),
        colour("what will be lost:", "yellow") + "\n" + "\n".join(f"  {line}" for line in plan.losses),
        "steps:\n" + format_steps(plan),
    ]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {chosen.digest()}"]
    parts += format_refusals(plan, colour)
    return "\n\n".join(parts)


def format_replace_host(plan: "Plan", share: "NodePlan") -> str:
    former = plan.chosen.replaced.former if plan.chosen.replaced else ""
    live = share.data(plan.operation).live
    return (
        f"  {share.member} ({share.node.host}): {share.etcd.unit} stops; member "
        f"{former or '(no longer listed)'} is removed and a learner added;\n    {live} is renamed and kept, and "
        "the data from the other members takes its place"
    )


def find_mending_command(plan: "Plan") -> str:
    """Return the command that repairs the member or makes room for its replacement, if it is known."""
    return next((way.command for way in plan.ways if way.id != "replace-member"), "")


def format_way_forward(plan: "Plan", here: CliContext) -> str:
    """Return what has to be done first, else the command that shows all refusals. It never overrides a gate."""
    if command := find_mending_command(plan):
        return here.format_advice(command)
    refused = {gate.id for gate in plan.refusals}
    look = "inspect" if refused & {"no-quorum", "quorum-at-risk"} or has_only_overridable_gates(plan) else "doctor"
    return here.format_advice(f"quorate {look} {plan.chosen.cluster}")


def has_only_overridable_gates(plan: "Plan") -> bool:
    return all(gate.overridable for gate in plan.refusals)


def render_lay_plan(plan: "Plan") -> str:
    """List every file by name, so that the person who approves knows what the node gets."""
    chosen, colour = plan.chosen, get_colours()
    (share,) = chosen.shares
    files = "\n".join(f"  {at}" for at, _ in share.lays)
    steps = {step.key for step in chosen.steps}
    units = (*((share.etcd,) if "start" in steps else ()), *(share.control if "start-api" in steps else ()))
    starts = ", ".join(unit.unit for unit in units) or "nothing"
    return "\n\n".join(
        (
            colour(f"LAY {chosen.cluster} {share.member}", "bold"),
            "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
            f"files for {share.member} ({share.node.host}), from the bundle of {chosen.snapshot.id}:\n{files}",
            f"then starts, if it does not run: {starts}",
            *(f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards),
            "steps:\n" + format_steps(plan),
            f"digest {chosen.digest()}",
        )
    )


def format_steps(plan: "Plan") -> str:
    from worker.cli.views.format import format_table

    steps = plan.chosen.steps
    held, final = next(filter(plan.choices, steps), None), next(filter(plan.final, steps), None)
    rows = []
    for number, step in enumerate(steps, 1):
        mark = (
            "point of no return for a rollback"
            if step is final
            else "from here on, a failure waits for your decision"
            if step is held
            else ""
        )
        rows.append(
            [
                f"{number:>2}",
                reword_step_title(step.title).removesuffix(f": {step.member}"),
                " ".join(list_step_hosts(plan, step.key)),
                f"about {format_estimate(step.expected_s)}",
                mark,
            ]
        )
    summary = f"This takes about {format_estimate(sum(step.expected_s for step in steps))}."
    marked = [number for number, step in enumerate(steps, 1) if step is held or step is final]
    if not marked:
        summary += " If a step fails, Quorate undoes everything."
    elif marked[0] > 1:
        summary += f" If a step before step {marked[0]} fails, Quorate undoes everything."
    return f"{format_table(rows, '  ')}\n  {summary}"


def format_estimate(seconds: float) -> str:
    """`3 s`, not `3.0 s`: an estimate is not exact."""
    from quorate.text.quantities import format_seconds

    return format_seconds(seconds).replace(".0 s", " s")


def list_step_hosts(plan: "Plan", key: str) -> list[str]:
    """List the hosts of a step; `cluster` if the step concerns the whole cluster."""
    from quorate.engine.step_input import NodeStepInput

    step = next(step for step in plan.chosen.steps if step.key == key)
    tasks = plan.tasks(step, 0, "")
    return [task.share.node.name if isinstance(task, NodeStepInput) else task.member or "cluster" for task in tasks]


def format_approval_need(plan: "Plan", colour: "TextColours") -> list[str]:
    """Show why a gate is overridden, and who else has to approve if one person is not enough."""
    if plan.incident:
        return [show_on_one_line(f"{colour('break-glass', 'yellow')} for incident {plan.incident}: {plan.reason}")]
    reason = [f"reason: {show_on_one_line(plan.reason)}"] if plan.reason else []
    if plan.chosen.people < 2:
        return reason
    who = f"one of {', '.join(plan.chosen.approvers)}" if plan.chosen.approvers else "any other person"
    proof = ", with an SSH key" if plan.chosen.signers else " (not proved: the inventory lists no SSH keys)"
    return [*reason, f"approval: by the person who starts it, and {who}{proof}"]


def format_refusals(plan: "Plan", colour: "TextColours") -> list[str]:
    """List every refusal, then the remedy for all of them together."""
    if not plan.refusals:
        return []
    lines = [f"{colour('REFUSED', 'red')} {gate.id}: {gate.evidence}" for gate in plan.refusals]
    return [*lines, format_page_hint("gate", plan.refusals[0].id), format_override_advice(plan)]


def format_override_advice(plan: "Plan") -> str:
    """Name the gates that cannot be overridden, else the options for an override.

    It is never a complete command, because a person has to decide.
    """
    if fixed := [gate.id for gate in plan.refusals if not gate.overridable]:
        return f"these gates cannot be overridden, correct them first: {', '.join(fixed)}"
    flags = " ".join(f"--override-gate {gate.id}" for gate in plan.refusals)
    return f"If you are sure that it is safe to continue, override with your reason: {flags} --reason TEXT"
