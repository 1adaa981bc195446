"""The list of an operation's steps: those that are planned, with what has happened to each."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from quorate.engine.operation import OperationProgress, StepRecord
from quorate.engine.plan import HoldChoice, Plan
from quorate.text.quantities import format_seconds
from quorate.text.released_strings import describe_decision, parse_decisions
from worker.service.operations.plans import list_step_hosts
from worker.service.text.plan import format_estimate, mark_undo_limits
from worker.service.text.plan_summary import list_planned_phases
from worker.service.text.steps import PlaceActivity, combine_states, get_step_title


@dataclass(frozen=True, slots=True)
class StepRow:
    key: str
    number: int | None  # as in the plan; None for an undo or an adoption
    title: str
    state: str
    place: str
    duration: str  # measured if it has ended, else expected
    started_at: float | None
    undo_limit: str  # what a failure leads to from this step on, if that changes here
    activities: dict[str, str]  # by node, while the step runs or after it has failed; further lines are output
    setbacks: tuple[str, ...] = ()  # its earlier failures, and the choices of people at its holds


@dataclass(frozen=True, slots=True)
class PhaseRow:
    name: str
    summary: str
    state: str
    duration: str  # expected before it begins, and measured after it has ended
    steps: list[StepRow]

    @property
    def needs_attention(self) -> bool:
        return self.state in {"running", "failed"} or any(step.setbacks for step in self.steps)


def list_phase_rows(
    plan: Plan | None, rows: Sequence[StepRow], records: Sequence[StepRecord] = (), *, is_open: bool = False
) -> list[PhaseRow]:
    """Group the planned steps. A phase that is between two steps runs, unless the operation is undone or over."""
    phases = []
    for phase in list_planned_phases(plan) if plan else ():
        keys = {step.key for step in phase.steps}
        steps = [row for row in rows if row.key in keys]
        states = {row.state for row in steps}
        if states == {"pending"}:
            state, duration = "pending", phase.duration
        elif states <= {"done", "skipped"}:
            state, duration = "done", format_elapsed([each for each in records if each.id in keys])
        else:
            is_left = not is_open or any(each.id.startswith("undo-") for each in records)
            state, duration = "failed" if "failed" in states else "stopped" if is_left else "running", ""
        phases.append(PhaseRow(phase.name, phase.summary, state, duration, steps))
    return phases


def format_elapsed(records: Sequence[StepRecord]) -> str:
    spans = [(each.started, each.started + (each.duration_s or 0)) for each in records if each.started]
    return format_seconds(max(end for _, end in spans) - min(start for start, _ in spans)) if spans else ""


def build_recorded_progress(
    plan: Plan | None, steps: tuple[StepRecord, ...] = (), decisions: tuple[str, ...] = ()
) -> OperationProgress:
    """Build the progress of an operation that cannot be asked for it."""
    titles = {step.key: step.title for step in plan.chosen.steps} if plan else {}
    unplanned = {step.id: step.id for step in steps if step.id.removeprefix("undo-") not in titles}
    return OperationProgress("", "", "", steps, unplanned | titles, decisions=decisions)


def list_step_rows(
    plan: Plan | None,
    progress: OperationProgress,
    activities: Sequence[PlaceActivity] = (),
    attempts: Mapping[tuple[str, str], int] | None = None,
) -> list[StepRow]:
    """`attempts` counts the attempts by step and place."""
    planned = {step.key: step for step in plan.chosen.steps} if plan else {}
    numbers = {key: number for number, key in enumerate(planned or progress.titles, 1)}
    limits, rows = mark_undo_limits(plan) if plan else {}, []
    for key in dict.fromkeys((*progress.titles, *(step.id for step in progress.steps))):
        records = list({step.host: step for step in progress.steps if step.id == key}.values())  # the last attempts
        hosts = list_step_hosts(plan, key) if plan and key in planned else [step.host for step in records]
        rows.append(
            StepRow(
                key=key,
                number=numbers.get(key),
                title=get_step_title(progress, key),
                state=combine_states(records),
                place=f"{len(hosts)} nodes" if len(hosts) > 1 else "".join(hosts),
                duration=format_step_duration(
                    records, plan.get_expected_s(planned[key]) if plan and key in planned else 0.0
                ),
                started_at=min((step.started for step in records if step.started), default=None),
                undo_limit=limits.get(key, ""),
                activities=describe_node_activities(records, activities),
                setbacks=list_setbacks(key, progress.decisions, attempts or {}),
            )
        )
    return rows


def list_setbacks(key: str, decisions: Sequence[str], attempts: Mapping[tuple[str, str], int]) -> tuple[str, ...]:
    repeats = [
        f"{count} attempts on {place}" for (step, place), count in attempts.items() if step == key and count > 1
    ]
    choices = [each for each in parse_decisions(decisions) if each.step == key and each.verb in set(HoldChoice)]
    return (*repeats, *(f"was held, then {describe_decision(replace(each, step=''))}" for each in choices))


def format_step_duration(records: Sequence[StepRecord], expected_s: float) -> str:
    if combine_states(records) in {"pending", "running"}:
        return f"about {format_estimate(expected_s)}" if expected_s else ""
    durations = [step.duration_s for step in records if step.duration_s is not None]
    return format_seconds(max(durations)) if durations else ""


def describe_node_activities(records: Sequence[StepRecord], activities: Sequence[PlaceActivity]) -> dict[str, str]:
    if combine_states(records) not in {"running", "failed"}:
        return {}
    texts = {each.host: each.describe() for each in activities}
    return {step.host: (step.state == "running" and texts.get(step.host)) or step.state for step in records}
