"""The content of an operation's page. It is the same for every person, so that open pages can share it."""

import time
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.advice import NO_ADVICE, Advice, decode_advice
from quorate.diagnosis.option_comparison import (
    OptionComparison,
    OtherWayVerdict,
    compare_recovery_options,
    judge_other_ways,
    summarize_losses,
)
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.errors import QuorateError
from quorate.report.audit_acts import count_attempts, read_recorded_acts
from quorate.report.input import get_operation_title
from quorate.report.objectives import JUDGEMENT_SIGNS, explain_outcome, judge_outcome
from quorate.runbook import Outcome
from quorate.runbook_table import get_abilities
from quorate.text.released_strings import CANCELLED, format_actor, parse_decision
from quorate.undelete.rejections import cut_after_denial
from worker.console.step_rows import PhaseRow, StepRow, build_recorded_progress, list_phase_rows, list_step_rows
from worker.service.console.operation_detail import OperationDetail
from worker.service.operations.open_operation import list_slow_steps
from worker.service.records.results import advise_after_failure, is_done_by_command, read_recorded_result
from worker.service.text import plan as plan_text
from worker.service.text.plan_summary import summarize_plan
from worker.service.text.results import Fact, list_outcome_fields, list_result_facts, summarize_operation
from worker.service.text.steps import ByteRates, describe_slow_step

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
