"""Schedules and their runs as text."""

from collections.abc import Sequence

from quorate.common.advice import AdviceFormat
from quorate.common.control_characters import show_on_one_line
from worker.cli.views.terminal import TextColours, ViewStyle, format_next, format_table
from worker.service.json.schedules import RunAnswer, TriggeredRunAnswer, format_optional_time
from worker.service.schedules.schedule_actions import ScheduleEntry


def render_schedules(entries: Sequence[ScheduleEntry], style: ViewStyle) -> str:
    if not entries:
        return "nothing is scheduled: for backups, write `schedule: on` under `backup` in the inventory"
    heading = ["CLUSTER", "WHAT", "WHEN", "NEXT", "LAST", "OUTCOME", "MISSED", "OVERLAPS"]
    table = format_table([heading, *(list_schedule_cells(each, style.paint) for each in entries)])
    return "\n".join(
        [table, *(line for each in entries for line in format_schedule_notes(each, style.format_advice))]
    )


def list_schedule_cells(entry: ScheduleEntry, paint: TextColours) -> list[str]:
    cells, status = [entry.cluster, entry.id.partition(f"/{entry.cluster}/")[2], entry.timing], entry.status
    if status is None:
        return [*cells, "-", "-", paint.colour_state("-"), "0", "0"]
    run = status.last_run
    outcome = "-" if run is None else "waiting" if run.outcome == "running" and run.reason else run.outcome
    return [
        *cells,
        paint("paused", "yellow") if status.is_paused else format_optional_time(status.next_run_at) or "-",
        format_optional_time(run.started_at if run else None) or "-",
        paint.colour_state(outcome),
        str(status.missed_count),
        str(status.skipped_count),
    ]


def format_schedule_notes(entry: ScheduleEntry, format_advice: AdviceFormat) -> list[str]:
    """Return the findings of a schedule with their next commands, or else why it has not run."""
    status = entry.status
    if entry.findings or status is None:
        return [
            f"{each.message}: {each.evidence}\n{format_next(format_advice(each.advice), 2)}"
            for each in entry.findings
        ]
    if status.is_paused:
        return [show_on_one_line(f"{entry.cluster}: {status.note or 'paused'}")]
    if status.last_run and status.last_run.outcome == "skipped":
        return [f"{entry.cluster}: the last run was skipped: {status.last_run.reason}"]
    return []


def render_triggered_run(run: TriggeredRunAnswer, format_advice: AdviceFormat) -> str:
    state = f"{run.operation} has started" if run.operation else f"{run.outcome}: {run.reason or 'see below'}"
    return f"{state}\n{format_next(format_advice(run.next))}"


def render_schedule_runs(runs: Sequence[RunAnswer], paint: TextColours) -> str:
    if not runs:
        return "Temporal has no run of this schedule: none has begun yet, or all are older than its retention"
    rows = [["AT", "OUTCOME", "OPERATION", "SNAPSHOT", ""]]
    for run in runs:
        reason = "; ".join(filter(None, (run.reason, *run.findings)))
        rows.append(
            [run.at or "-", paint.colour_state(run.outcome), run.operation or "-", run.snapshot or "-", reason]
        )
    return format_table(rows)
