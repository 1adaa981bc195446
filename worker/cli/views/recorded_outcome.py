"""The record of an operation for people: its plan, its outcome and its audit trail."""

import time
from collections.abc import Iterator
from dataclasses import replace
from textwrap import indent
from typing import Any

from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import QuorateError
from quorate.common.quantities import format_seconds
from quorate.common.released_strings import reword_step_title
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from worker.cli.views.plan import render_plan
from worker.cli.views.results import format_facts, render_result, render_result_details
from worker.cli.views.terminal import ViewStyle, format_error_lines, format_table, join_lines, mark_further_lines
from worker.service.records.record_lookup import compute_plan_digest, describe_damage
from worker.service.records.results import advise_after_failure, is_done_by_command, read_recorded_result
from worker.service.text.results import list_outcome_fields
from worker.state.operation_record import OperationRecord, read_plan


def render_record(record: OperationRecord, style: ViewStyle, *, is_open: bool = False) -> str:
    lines = [f"{style.paint(record.operation, 'bold')}  {record.location}"]
    plan, stored_plan, outcome = read_plan(record), record.plan or {}, record.outcome
    if plan and not outcome:  # a person who is asked for approval has to read all of it
        lines.append(f"\n{render_plan(plan.age_losses(time.time()), style)}\n")
    elif choices := stored_plan.get("chosen"):
        source = f" from {choices['snapshot']['id']}" if choices["snapshot"]["id"] else ""
        source += f" at revision {plan.snapshot.revision} of the change log" if plan and plan.chosen.moment else ""
        lines.append(f"{choices['runbook']} of {choices['cluster']}{source}, digest {compute_plan_digest(record)}")
        lines += [f"  reason: {show_on_one_line(plan.reason)}"] if plan and plan.reason else []
        lines += [f"  lost: {show_on_one_line(each)}" for each in stored_plan.get("losses", [])]
    if damage := describe_damage(record):
        lines.append(damage)
    if outcome:
        lines += format_outcome(outcome, plan, style)
    elif not (is_open or record.outcome_names):
        watch_command = style.format_advice(advise("watch", record.operation))
        lines.append(f"no outcome is on record: it still runs, or was lost; {watch_command}")
    count = sum(map(len, record.chains.values()))
    lines.append(f"audit: {count} records; {style.format_advice(advise('audit verify', record.operation))}")
    return "\n".join(lines)


def format_outcome(outcome: dict[str, Any], plan: Plan | None, style: ViewStyle) -> Iterator[str]:
    if "note" in outcome:
        yield show_on_one_line(f"{outcome['outcome']}  {outcome['cluster']}: {outcome['note']}")
    if "steps" in outcome:
        yield from format_result_and_steps(read_recorded_result(outcome), plan, style)
    elif "note" not in outcome:
        yield format_stepless_outcome(outcome, style)


def format_result_and_steps(result: OperationResult, plan: Plan | None, style: ViewStyle) -> Iterator[str]:
    yield render_result_details(result, style)
    titles = {step.key: reword_step_title(step.title) for step in plan.chosen.steps} if plan else {}
    titles |= {f"undo-{key}": f"Undo: {title}" for key, title in titles.items()}
    rows = [
        [step.id, step.host, step.state, format_seconds(step.duration_s or 0), titles.get(step.id, "")]
        for step in result.steps
    ]
    yield format_table([["STEP", "HOST", "STATE", "TOOK", "WHAT"], *rows], "  ")
    if result.error:
        next_command = style.format_advice(advise_after_failure(result))
        yield indent(format_error_lines(result.error.message, next_command), "  ")


def format_stepless_outcome(outcome: dict[str, Any], style: ViewStyle) -> str:
    """Describe for people how an operation without recorded steps ended."""
    if is_done_by_command(outcome):
        heading = f"{outcome['outcome']}  {outcome.get('cluster') or ''}".rstrip()
        return join_lines((heading, *format_facts(list_outcome_fields(outcome), 10)))
    try:
        return render_result(read_recorded_result(outcome), replace(style, is_verbose=True))
    except QuorateError as error:
        return mark_further_lines(str(error))
