"""The plans of all runbooks as text, for whoever confirms or approves them."""

from dataclasses import replace
from datetime import UTC, datetime

from quorate.continuous.moment_text import describe_moment
from quorate.engine.approved_plan import NodePlan
from quorate.engine.operation import AdoptedOperation
from quorate.engine.plan import Gate, Plan
from quorate.engine.site_move import SiteMove
from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import format_seconds, format_size
from quorate.text.step_titles import reword_step_title
from worker.cli.views.findings import format_page_hint, render_recovery_options
from worker.cli.views.format import TextColours, ViewStyle, format_table
from worker.cli.views.undelete import format_undelete_sections
from worker.service.plans import get_replaced_member, list_step_hosts


def render_plan(plan: Plan, style: ViewStyle) -> str:
    """Render the plan as its requester saw it."""
    plan = show_line_breaks(plan)
    match plan.chosen.runbook:
        case "restore":
            return render_restore_plan(plan, style)
        case "replace-member":
            return render_replace_plan(plan, style.paint)
        case "undelete":
            return render_undelete_plan(plan, style.paint)
        case "lay":
            return render_lay_plan(plan, style.paint)
    return render_usual_plan(plan, style.paint)


def show_line_breaks(plan: Plan) -> Plan:
    """Keep each remark on its line. Remarks quote nodes and stores, which must not add lines to a plan."""

    def show_lines(lines: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(show_on_one_line, lines))

    def show_gates(gates: tuple[Gate, ...]) -> tuple[Gate, ...]:
        return tuple(replace(gate, evidence=show_on_one_line(gate.evidence)) for gate in gates)

    plan = replace(plan, seen=show_lines(plan.seen), changes=show_lines(plan.changes), losses=show_lines(plan.losses))
    plan = replace(plan, quorum=show_lines(plan.quorum), afterwards=show_lines(plan.afterwards))
    return replace(plan, refusals=show_gates(plan.refusals), overridden=show_gates(plan.overridden))


def render_usual_plan(plan: Plan, colour: TextColours) -> str:
    """Show the steps, what is lost, and which gates refuse."""
    chosen = plan.chosen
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


def render_undelete_plan(plan: Plan, colour: TextColours) -> str:
    """List every object by name, so that the person who approves knows what the cluster gets."""
    parts = [*format_undelete_sections(plan, colour), "steps:\n" + format_steps(plan)]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {plan.chosen.digest()}"]
    return "\n\n".join([*parts, *format_refusals(plan, colour)])


def format_freeze_host(plan: Plan, share: NodePlan) -> str:
    units = (share.etcd, *share.control)
    if share.member in plan.members:  # only the release of held controllers has a step for each member
        actions = f"{share.etcd.unit} restarts with its controllers"
    elif plan.chosen.runbook == "thaw":
        actions = ", ".join(
            f"{unit.unit} {'starts' if unit.before != 'inactive' else 'stays stopped'}" for unit in units
        )
    else:
        actions = f"{', '.join(unit.unit for unit in units)} stop and cannot start until `quorate thaw`"
    return f"  {share.member} ({share.node.host}): {actions}"


def format_renewals(share: NodePlan) -> str:
    """List the certificates that a node gets anew, with the addresses that the old ones lack."""
    lines = [f"  {share.member} ({share.node.host}):"]
    for each in share.renews:
        adds = f", also for {', '.join(each.adds)}" if each.adds else ""
        lines.append(f"    {each.cert}{adds}, signed with {each.signer.key}")
    return "\n".join(lines)


def render_restore_plan(plan: Plan, style: ViewStyle) -> str:
    """Show what will happen on which node, what is lost, and which gates refuse."""
    chosen, colour = plan.chosen, style.paint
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
        ways = render_recovery_options(plan.ways, style.format_advice, "  ")
        parts.append(f"ways to recover, the least loss first:\n{ways}")
    parts += [f"{colour('declared off', 'yellow')} {each}" for each in chosen.powered_off]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    return "\n\n".join(
        [*parts, *format_approval_need(plan, colour), f"digest {chosen.digest()}", *format_refusals(plan, colour)]
    )


def format_source(plan: Plan) -> str:
    """Describe the source of the restored data."""
    source = plan.chosen.source
    if plan.chosen.moment:
        moment = plan.chosen.moment.moment
        return (
            f"moment   {describe_moment(moment)}\n"
            f"         from the backup {moment.backup} and the change log, etcd {plan.chosen.snapshot.etcd_version}\n"
            f"         chain hash {moment.chain_hash or 'none: the moment is the backup itself'}"
        )
    if source is None:
        return format_snapshot(plan)
    if source.scratch is None:
        runs_on = any(share.etcd.runs_control_plane for share in plan.chosen.shares)
        when = "before the servers are stopped" if runs_on else "after the control plane was stopped"
        return f"from {source.member}: it answers, and its snapshot is taken {when}"
    state = f"data kept by {source.operation}" if source.operation else "it does not run"
    return (
        f"from {source.member}: {state}; a temporary {source.scratch.binary} replays a copy of "
        f"{source.scratch.source} there, on loopback only, and sends a snapshot"
    )


def format_snapshot(plan: Plan) -> str:
    snapshot = plan.chosen.snapshot
    age_s = (datetime.now(UTC) - datetime.fromisoformat(snapshot.created_at)).total_seconds()
    return (
        f"snapshot {snapshot.id}, {format_seconds(age_s)} old, revision "
        f"{snapshot.revision}, {format_size(snapshot.size_bytes)}, "
        f"etcd {snapshot.etcd_version}\n         sha256 {snapshot.sha256}"
    )


def format_hosts(plan: Plan) -> str:
    """List the hosts; those with the same steps share a line."""
    hosts_by_actions: dict[str, list[str]] = {}
    for share in plan.chosen.shares:
        units = ", ".join(unit.unit for unit in (share.etcd, *share.control))
        actions = (
            f"Quorate stops {units}.\n"
            f"    It renames and keeps {share.get_data_dir(plan.operation).live}, "
            "and puts the restored data in its place."
        )
        if share.site:
            actions = format_site_actions(share, share.site)
        if share.pushed:
            tool = share.pushed
            actions += f"\n    temporarily gets {tool.program} {tool.version} from the store: {tool.key}"
        if share.image:
            actions += f"\n    temporarily copied from {share.image}: {', '.join(share.programs)}"
        hosts_by_actions.setdefault(actions, []).append(f"{share.member} ({share.node.host})")
    return "\n".join(f"  {', '.join(names)}:\n    {actions}" for actions, names in hosts_by_actions.items())


def format_site_actions(share: NodePlan, site: SiteMove) -> str:
    """List every file by name, so that the person who approves knows what a new machine gets."""
    template = site.get_new_machine(share.member).template
    certificates = "" if share.etcd.distribution else " and with certificates for them"
    lines = [
        f"It gets the files of {template}, with the new addresses{certificates}:",
        *(f"  {show_on_one_line(path)}" for _, path in share.lays),
        f"Quorate puts the restored data into {share.data_dir}.",
        f"It starts {', '.join(unit.unit for unit in (share.etcd, *share.control))}.",
    ]
    if site.stopped_controllers:
        lines.append(f"These stay stopped until `quorate thaw`: {', '.join(site.stopped_controllers)}.")
    return "\n    ".join(lines)


def render_replace_plan(plan: Plan, colour: TextColours) -> str:
    """Show what happens on which node, how the quorum changes, and which gates refuse."""
    chosen = plan.chosen
    replaced_share = next(share for share in chosen.shares if share.member == get_replaced_member(plan))
    parts = [
        colour(f"REPLACE MEMBER {replaced_share.member} of {chosen.cluster}", "bold"),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
        "\n  ".join((f"what happens:\n{format_replace_host(plan, replaced_share)}", *plan.changes)),
        "the quorum:\n" + "\n".join(f"  {line}" for line in plan.quorum),
        colour("what will be lost:", "yellow") + "\n" + "\n".join(f"  {line}" for line in plan.losses),
        "steps:\n" + format_steps(plan),
    ]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {chosen.digest()}"]
    parts += format_refusals(plan, colour)
    return "\n\n".join(parts)


def format_replace_host(plan: Plan, share: NodePlan) -> str:
    former_id = plan.chosen.replaced.former if plan.chosen.replaced else ""
    data_dir = share.get_data_dir(plan.operation).live
    return (
        f"  {share.member} ({share.node.host}): {share.etcd.unit} stops; member "
        f"{former_id or '(no longer listed)'} is removed and a learner added;\n"
        f"    {data_dir} is renamed and kept, and the data from the other members takes its place"
    )


def render_lay_plan(plan: Plan, colour: TextColours) -> str:
    """List every file by name, so that the person who approves knows what the node gets."""
    chosen = plan.chosen
    (share,) = chosen.shares
    files = "\n".join(f"  {path}" for path, _ in share.lays)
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


def format_steps(plan: Plan) -> str:
    steps = plan.chosen.steps
    first_holding_step, final = (
        next(filter(plan.list_hold_choices, steps), None),
        next(filter(plan.is_final, steps), None),
    )
    rows = []
    for number, step in enumerate(steps, 1):
        mark = (
            "point of no return for a rollback"
            if step is final
            else "from here on, a failure waits for your decision"
            if step is first_holding_step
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
    marked_numbers = [number for number, step in enumerate(steps, 1) if step is first_holding_step or step is final]
    if not marked_numbers:
        summary += " If a step fails, Quorate undoes everything."
    elif marked_numbers[0] > 1:
        summary += f" If a step before step {marked_numbers[0]} fails, Quorate undoes everything."
    return f"{format_table(rows, '  ')}\n  {summary}"


def format_estimate(seconds: float) -> str:
    """`3 s`, not `3.0 s`: an estimate is not exact."""
    return format_seconds(seconds).replace(".0 s", " s")


def format_approval_need(plan: Plan, colour: TextColours) -> list[str]:
    """Show why a gate is overridden, and who else has to approve if one person is not enough."""
    if plan.incident:
        return [show_on_one_line(f"{colour('break-glass', 'yellow')} for incident {plan.incident}: {plan.reason}")]
    reason = [f"reason: {show_on_one_line(plan.reason)}"] if plan.reason else []
    if plan.chosen.people < 2:
        return reason
    approver = f"one of {', '.join(plan.chosen.approvers)}" if plan.chosen.approvers else "any other person"
    proof = ", with an SSH key" if plan.chosen.signers else " (not proved: the inventory lists no SSH keys)"
    return [*reason, f"approval: by the person who starts it, and {approver}{proof}"]


def format_refusals(plan: Plan, colour: TextColours) -> list[str]:
    """List every refusal, then the remedy for all of them together."""
    if not plan.refusals:
        return []
    lines = [f"{colour('REFUSED', 'red')} {gate.id}: {gate.evidence}" for gate in plan.refusals]
    return [*lines, format_page_hint("gate", plan.refusals[0].id), format_override_advice(plan)]


def format_override_advice(plan: Plan) -> str:
    """Name the gates that cannot be overridden, else the options for an override.

    It is never a complete command, because a person has to decide.
    """
    if fixed_gates := [gate.id for gate in plan.refusals if not gate.overridable]:
        return f"these gates cannot be overridden, correct them first: {', '.join(fixed_gates)}"
    flags = " ".join(f"--override-gate {gate.id}" for gate in plan.refusals)
    return f"If you are sure that it is safe to continue, override with your reason: {flags} --reason TEXT"


def format_stopped_step(adopted: AdoptedOperation) -> str:
    step = adopted.plan.get_step(adopted.step)
    step_name = f"step {step.key} ({reword_step_title(step.title)})"
    return f"the undo of {step_name}" if adopted.undoing else step_name
