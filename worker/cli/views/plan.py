"""The screen of a plan, for whoever confirms or approves it. What decides comes last, before the question."""

import time
from collections.abc import Iterator

from quorate.engine.member_scans import describe_scans
from quorate.engine.operation import AdoptedOperation
from quorate.engine.plan import Plan
from quorate.text.control_characters import show_on_one_line
from quorate.text.released_strings import reword_step_title
from worker.cli.views.facts import format_fact, measure_labels, wrap_beside
from worker.cli.views.format import ViewStyle
from worker.cli.views.plan_details import format_refusals, render_plan_details
from worker.cli.views.tables import format_table
from worker.service.text.plan import show_line_breaks
from worker.service.text.plan_summary import OtherWay, PlanSummary, describe_other_way, summarize_plan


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
