"""The content of an operation's page. It is the same for every person, so that open pages can share it."""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.common.advice import NO_ADVICE, Advice, decode_advice
from quorate.common.errors import QuorateError
from quorate.common.quantities import format_seconds
from quorate.common.released_strings import (
    CANCELLED,
    describe_decision,
    format_actor,
    parse_decision,
    parse_decisions,
)
from quorate.diagnosis.option_comparison import (
    OptionComparison,
    OtherWayVerdict,
    compare_recovery_options,
    judge_other_ways,
    summarize_losses,
)
from quorate.engine.operation import OperationProgress, OperationResult, StepRecord
from quorate.engine.plan import HoldChoice, Plan
from quorate.report.audit_acts import count_attempts, read_recorded_acts
from quorate.report.input import get_operation_title
from quorate.report.objectives import JUDGEMENT_SIGNS, explain_outcome, judge_outcome
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import get_abilities
from quorate.undelete.obstacles import cut_after_denial
from worker.service.console.operation_detail import OperationDetail
from worker.service.operations.open_operation import list_slow_steps
from worker.service.operations.plans import list_step_hosts
from worker.service.records.results import advise_after_failure, is_done_by_command, read_recorded_result
from worker.service.text import plan as plan_text
from worker.service.text.plan import format_estimate, mark_undo_limits
from worker.service.text.plan_summary import list_planned_phases, summarize_plan
from worker.service.text.results import Fact, list_outcome_fields, list_result_facts, summarize_operation
from worker.service.text.steps import ByteRates, PlaceActivity, combine_states, describe_slow_step, get_step_title

# The list of an operation's steps: those that are planned, with what has happened to each.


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


# The whole page, of which the steps are one part.

# The page has places of its own for these facts of a plan's summary.
LOSS_LABELS = ("loses", "warning", "exists, but differs", "cannot come back")
PLACED_LABELS = frozenset({*LOSS_LABELS, "overridden", "break-glass", "reason", "approval", "digest"})


@dataclass(frozen=True, slots=True)
class PlanView:
    digest: str
    failure_notes: str
    facts: list[plan_text.PlanSection]  # what a person has to know before the losses; the rest is in `actions`
    source: list[str]
    actions: list[plan_text.PlanSection]
    estimate: str
    undo: str
    comparison: OptionComparison | None  # only of a restore
    other_way: OtherWayVerdict | None  # the comparison in short
    main_loss: str


@dataclass(frozen=True, slots=True)
class EndingView:
    word: str
    tone: str
    sentence: str
    result: Any  # None if it has failed without one, or if a command did the work itself
    facts: list[tuple[str, list[str]]]
    details: list[tuple[str, list[str]]]  # all facts, if `facts` has only those that matter most
    error: str
    advice: Advice


@dataclass(frozen=True, slots=True)
class OperationPageView:
    detail: OperationDetail
    title: str
    plan: PlanView | None
    ending: EndingView | None
    steps: list[StepRow]
    phases: list[PhaseRow]
    slow_steps: list[tuple[str, Advice]]
    child_steps: list[StepRow]  # of the operation that a drill runs now
    read_at: float = field(default_factory=time.time)

    @property
    def current_step(self) -> StepRow | None:
        if self.detail.status and (hold := self.detail.status.hold):
            return next((row for row in self.steps if row.key == hold.step), None)
        return next((row for row in reversed(self.steps) if row.state == "running"), None)

    @property
    def failure_effect(self) -> str:
        """The consequence of a failure of the running step."""
        progress = self.detail.status.progress if self.detail.status else None
        is_past_limit = any(row.undo_limit and row.state != "pending" for row in self.steps)
        if is_past_limit or (progress and progress.phase == "undoing"):
            return "If a step fails now, Quorate waits for your decision."
        return self.plan.undo if self.plan else ""

    @property
    def cancelled_by(self) -> str:
        """Who has cancelled the operation, while it is still open."""
        status = self.detail.status
        return status.progress.cancelled_by if status and status.progress else ""

    @property
    def step_count(self) -> int:
        """The number of planned steps. It is 0 for a drill, which names its steps only when it begins them."""
        return 0 if get_abilities(self.detail.kind).runs_scenario else sum(1 for row in self.steps if row.number)


def build_page_view(detail: OperationDetail) -> OperationPageView:
    status, child = detail.status, detail.status.child if detail.status else None
    ending = build_ending_view(detail.kind, detail.outcome) if detail.outcome else None
    result = ending.result if ending and isinstance(ending.result, OperationResult) else None
    records, decisions = (result.steps, result.decisions) if result else ((), ())
    progress = (status and status.progress) or build_recorded_progress(detail.plan, records, decisions)
    attempts = count_attempts(read_recorded_acts(detail.record.chains)) if detail.record else {}
    measure = ByteRates().measure_activities
    expected_s = (
        {step.key: detail.plan.get_expected_s(step) for step in detail.plan.chosen.steps} if detail.plan else None
    )
    slow_steps = list_slow_steps(replace(status, expected_s=expected_s)) if status else []
    steps = list_step_rows(detail.plan, progress, measure(status) if status else (), attempts)
    return OperationPageView(
        detail=detail,
        title=format_operation_title(detail.kind, detail.cluster),
        plan=build_plan_view(detail.plan, detail.requested_at or time.time()) if detail.plan else None,
        ending=ending,
        steps=steps,
        phases=list_phase_rows(detail.plan, steps, progress.steps, is_open=ending is None),
        slow_steps=[(describe_slow_step(progress, each), each.advice) for each in slow_steps],
        child_steps=list_step_rows(None, child.progress, measure(child)) if child and child.progress else [],
    )


def format_operation_title(kind: str, cluster: str) -> str:
    return " of ".join(filter(None, (get_operation_title(kind), cluster)))


def get_outcome_tone(kind: str, outcome: str, findings: tuple[object, ...] = ()) -> str:
    """Return the colour that a report gives to this outcome."""
    return JUDGEMENT_SIGNS[judge_outcome(kind, outcome, findings)][1]


def build_plan_view(plan: Plan, requested_at: float) -> PlanView:
    """Describe the plan as its requester saw it, so that the age of its snapshot stays the same a year later."""
    is_restore, source = plan.chosen.abilities.restores_cluster, []
    if is_restore:
        source = plan_text.describe_restore_source(plan, requested_at)
    elif plan.chosen.undeletion:
        source = [f"{plan_text.describe_undelete_scope(plan)}: {plan_text.describe_undelete_source(plan)}"]
    summary = summarize_plan(plan, requested_at)
    return PlanView(
        digest=plan.chosen.digest(),
        failure_notes=" ".join(summary.failure_notes),
        facts=[build_section(each.label, each.lines) for each in summary.facts if each.label not in PLACED_LABELS],
        source=source,
        actions=[build_section(each.heading, each.lines) for each in plan_text.list_plan_actions(plan)],
        estimate=plan_text.estimate_plan_time(plan),
        undo=plan_text.describe_undo(plan),
        comparison=compare_recovery_options(plan) if is_restore else None,
        other_way=judge_other_ways(plan),
        main_loss=summarize_losses(plan),
    )


def build_section(heading: str, lines: Iterable[str]) -> plan_text.PlanSection:
    """Cut the text of a webhook: a viewer of the console need not have the right to read the objects."""
    return plan_text.PlanSection(heading, list(map(cut_after_denial, lines)))


def build_ending_view(kind: str, outcome: dict[str, Any]) -> EndingView:
    word, result, error, advice = str(outcome.get("outcome", "unknown")), None, "", NO_ADVICE
    try:
        result = None if is_done_by_command(outcome) else read_recorded_result(outcome)
    except QuorateError as failure:
        error = str(failure)
    if isinstance(result, OperationResult):
        error = result.error.message if result.error else ""
        advice = advise_after_failure(result) if result.error else decode_advice(result.next)
    facts = list_result_facts(result) if result else list(list_outcome_fields(outcome))
    findings = (*getattr(result, "findings", ()), *getattr(result, "worse", ()))
    tone, sentence = get_outcome_tone(kind, word, findings), explain_outcome(kind, word)
    if word == Outcome.REFUSED and (cancel := parse_decision(error)) and cancel.verb == CANCELLED:
        person = format_actor(cancel.actor.mark_if_unproved())
        why = f", with this reason: “{cancel.reason}”" if cancel.reason else ""
        sentence = f"It was cancelled by {person} before its first step{why}. Its outcome on record is {word}."
        word, error = "cancelled", ""
    short, details = (
        (list(summarize_operation(result)), facts) if isinstance(result, OperationResult) else (facts, [])
    )
    return EndingView(word, tone, sentence, result, group_facts(short), group_facts(details), error, advice)


def group_facts(facts: list[Fact]) -> list[tuple[str, list[str]]]:
    """Put the texts of consecutive facts under one label."""
    groups: list[tuple[str, list[str]]] = []
    for label, text in facts:
        if not groups or label not in {"", groups[-1][0]}:
            groups.append((label, []))
        groups[-1][1].append(text)
    return groups
