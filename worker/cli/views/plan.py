"""The screen of a plan, short or with all details. What decides comes last, before the question."""

import time
from collections.abc import Iterator

from quorate.common.control_characters import show_on_one_line
from quorate.common.released_strings import reword_step_title
from quorate.engine.gates import describe_scans
from quorate.engine.operation import AdoptedOperation
from quorate.engine.plan import Plan
from worker.cli.views.findings import format_page_hint, render_recovery_options
from worker.cli.views.terminal import TextColours, ViewStyle, format_fact, format_table, measure_labels, wrap_beside
from worker.service.operations.plans import get_replaced_member, list_step_hosts
from worker.service.text.plan import (
    PlanSection,
    describe_laid_files,
    describe_lay_starts,
    describe_replacement,
    describe_restore_source,
    describe_undelete_scope,
    describe_undelete_source,
    describe_undo,
    estimate_plan_time,
    format_estimate,
    list_plan_actions,
    mark_undo_limits,
    show_line_breaks,
)
from worker.service.text.plan_summary import (
    OtherWay,
    PlanSummary,
    describe_approval_need,
    describe_other_way,
    summarize_plan,
)


def render_plan(plan: Plan, style: ViewStyle) -> str:
    """Render the plan as its requester saw it."""
    plan = show_line_breaks(plan)
    if style.is_verbose:
        load = describe_scans(plan.chosen.steps, is_automatic=plan.is_automatic)
        scans = (f"{style.paint('load', 'yellow')} {each}" for each in load)
        parts = [render_plan_details(plan, style), *scans, *format_other_way(describe_other_way(plan), style, "")]
        return "\n\n".join((*parts, *format_refusals(plan, style.paint)))
    summary = summarize_plan(plan, time.time())
    title = style.paint(show_on_one_line(summary.title), "bold")
    parts = ["\n".join((title, *format_phases(plan, summary, style))), "\n".join(format_facts(summary, style))]
    refusals = (
        row for line in format_refusals(plan, style.paint) for row in wrap_beside("", line, style.columns, "  ")
    )
    return "\n\n".join(filter(None, (*parts, "\n".join(refusals))))


def format_phases(plan: Plan, summary: PlanSummary, style: ViewStyle) -> Iterator[str]:
    """Yield a row for each phase, and what happens after a failure."""
    rows = [(f"{each.number} {each.name}", each.duration, each.summary) for each in summary.phases]
    if rows:
        yield format_table(rows, "  ", style.columns)
    steps = f"all {len(plan.chosen.steps)} steps" if plan.chosen.steps[1:] else "all details"
    hint = "--verbose lists each object." if plan.chosen.undeletion else f"--verbose lists {steps}."
    yield from wrap_beside("  ", " ".join((*summary.failure_notes, hint)), style.columns, "  ")


def format_facts(summary: PlanSummary, style: ViewStyle) -> Iterator[str]:
    width = measure_labels(each.label for each in summary.facts)
    for fact in summary.facts:
        label = style.paint(fact.label, "yellow") if fact.is_warning else fact.label
        yield from format_fact(label, fact.lines, label_width=width, columns=style.columns)
    yield from format_other_way(summary.other_way, style, " " * (width + 4))


def format_other_way(way: OtherWay | None, style: ViewStyle, indent: str) -> list[str]:
    if way is None:
        return []
    command = style.format_advice(way.advice.with_comment("")) if way.advice else ""
    rows = wrap_beside(indent, f"{way.sentence} {command}".rstrip(), style.columns, f"{indent}  ", [command])
    return ["\n".join(style.paint(row, "yellow") if way.is_warning else row for row in rows)]


def format_stopped_step(adopted: AdoptedOperation) -> str:
    step = adopted.plan.get_step(adopted.step)
    step_name = f"step {step.key} ({reword_step_title(step.title)})"
    return f"the undo of {step_name}" if adopted.undoing else step_name


# A plan with all its details, for `--verbose`: each node, each step, each object and the hashes.


def render_plan_details(plan: Plan, style: ViewStyle) -> str:
    """Render all but the gates that refuse."""
    abilities = plan.chosen.abilities
    if abilities.restores_cluster:
        return render_restore_plan(plan, style)
    if abilities.replaces_member:
        return render_replace_plan(plan, style.paint)
    if abilities.restores_deleted:
        return render_undelete_plan(plan, style.paint)
    if abilities.restores_files:
        return render_lay_plan(plan, style.paint)
    return render_usual_plan(plan, style.paint)


def render_usual_plan(plan: Plan, colour: TextColours) -> str:
    """Show the steps and what is lost."""
    chosen = plan.chosen
    parts = [colour(f"{chosen.runbook.upper()} {chosen.cluster}", "bold")]
    if plan.seen:
        parts.append(format_section(PlanSection("state now", plan.seen)))
    parts += map(format_section, list_plan_actions(plan))
    parts.append("steps:\n" + format_steps(plan))
    if plan.losses:
        parts.append(colour("what will be lost:", "yellow") + "".join(f"\n  {each}" for each in plan.losses))
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {chosen.digest()}"]
    return "\n\n".join(parts)


def render_undelete_plan(plan: Plan, colour: TextColours) -> str:
    """List every object by name, so that the person who approves knows what the cluster gets."""
    lost = plan.untouched.lost if plan.untouched else ()
    sections = [
        ("source:", [describe_undelete_source(plan), *plan.seen]),
        *((f"{each.heading}:", each.lines) for each in list_plan_actions(plan)),
        (colour("cannot come back:", "yellow"), [str(each) for each in lost if not each.fields]),
        (colour("exists, but differs:", "yellow"), [str(each) for each in lost if each.fields]),
    ]
    parts = [f"{colour(f'UNDELETE {plan.chosen.cluster}', 'bold')}  {describe_undelete_scope(plan)}"]
    parts += ["\n  ".join((heading, *map(show_on_one_line, lines))) for heading, lines in sections if lines]
    parts += [f"{colour('warning', 'yellow')} {each}" for each in plan.losses[len(lost) :]]
    parts.append("steps:\n" + format_steps(plan))
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {plan.chosen.digest()}"]
    return "\n\n".join(parts)


def render_restore_plan(plan: Plan, style: ViewStyle) -> str:
    """Show what will happen on which node and what is lost."""
    chosen, colour = plan.chosen, style.paint
    parts = [
        f"{colour('RESTORE ' + chosen.cluster, 'bold')}  cluster {chosen.cluster_id or 'id unknown'}",
        "\n         ".join(describe_restore_source(plan, time.time())),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
        *map(format_section, list_plan_actions(plan)),
        colour("what will be lost:", "yellow") + "\n" + "\n".join(f"  {line}" for line in plan.losses),
        "steps:\n" + format_steps(plan),
    ]
    if plan.ways:
        ways = render_recovery_options(plan.ways, style.format_advice, "  ")
        parts.append(f"ways to recover, the least loss first:\n{ways}")
    parts += [f"{colour('declared off', 'yellow')} {each}" for each in chosen.powered_off]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    return "\n\n".join([*parts, *format_approval_need(plan, colour), f"digest {chosen.digest()}"])


def render_replace_plan(plan: Plan, colour: TextColours) -> str:
    """Show what happens on which node, and how the quorum changes."""
    chosen = plan.chosen
    parts = [
        colour(f"REPLACE MEMBER {get_replaced_member(plan)} of {chosen.cluster}", "bold"),
        "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
        format_section(describe_replacement(plan)),
        "the quorum:\n" + "\n".join(f"  {line}" for line in plan.quorum),
        colour("what will be lost:", "yellow") + "\n" + "\n".join(f"  {line}" for line in plan.losses),
        "steps:\n" + format_steps(plan),
    ]
    parts += [f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards]
    parts += [f"{colour('overridden', 'yellow')} {gate.id}: {gate.evidence}" for gate in plan.overridden]
    parts += [*format_approval_need(plan, colour), f"digest {chosen.digest()}"]
    return "\n\n".join(parts)


def render_lay_plan(plan: Plan, colour: TextColours) -> str:
    """List every file by name, so that the person who approves knows what the node gets."""
    chosen = plan.chosen
    (node_plan,) = chosen.shares
    starts = describe_lay_starts(plan)
    return "\n\n".join(
        (
            colour(f"LAY {chosen.cluster} {node_plan.member}", "bold"),
            "state now:\n" + "\n".join(f"  {line}" for line in plan.seen),
            format_section(describe_laid_files(plan)),
            f"{starts.heading}: {', '.join(starts.lines)}",
            *(f"{colour('warning', 'yellow')} {each}" for each in plan.losses[1:]),
            *(f"{colour('afterwards', 'yellow')} {each}" for each in plan.afterwards),
            "steps:\n" + format_steps(plan),
            f"digest {chosen.digest()}",
        )
    )


def format_section(section: PlanSection) -> str:
    return f"{section.heading}:\n" + "\n".join(f"  {line}" for line in section.lines)


def format_steps(plan: Plan) -> str:
    limits = mark_undo_limits(plan)
    rows = [
        [
            f"{number:>2}",
            # A plan stores the title with the member in it, and its digest covers that.
            reword_step_title(step.title).removesuffix(f": {step.member}"),
            " ".join(list_step_hosts(plan, step.key)),
            f"about {format_estimate(plan.get_expected_s(step))}",
            limits.get(step.key, ""),
        ]
        for number, step in enumerate(plan.chosen.steps, 1)
    ]
    summary = f"This takes {estimate_plan_time(plan)}. {describe_undo(plan)}".rstrip()
    return f"{format_table(rows, '  ')}\n  {summary}"


def format_approval_need(plan: Plan, colour: TextColours) -> list[str]:
    """Show why a gate is overridden, and who else has to approve if one person is not enough."""
    if plan.incident:
        return [show_on_one_line(f"{colour('break-glass', 'yellow')} for incident {plan.incident}: {plan.reason}")]
    reason = [f"reason: {show_on_one_line(plan.reason)}"] if plan.reason else []
    if plan.chosen.people < 2:
        return reason
    return [*reason, f"approval: {describe_approval_need(plan)}"]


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
