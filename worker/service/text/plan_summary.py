"""What a person needs to decide on a plan, in the order in which it is read: what decides comes last."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorate.common.actor_names import NOT_VERIFIED
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.quantities import format_count, format_size, join_first
from quorate.common.released_strings import reword_step_title
from quorate.continuous.log_moments import describe_moment
from quorate.diagnosis.option_comparison import compare_recovery_options, is_planned_option, judge_other_ways
from quorate.engine.approved_plan import Step
from quorate.engine.gates import describe_scans
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Untouched
from quorate.runbooks.table import get_runbook
from worker.service.operations.open_operation import describe_signing_keys
from worker.service.text.plan import (
    describe_blockers,
    describe_frozen_host,
    describe_lay_starts,
    describe_snapshot,
    describe_undelete_scope,
    describe_undelete_source,
    format_estimate,
    group_by_reason,
    list_reverted_items,
)
from worker.service.text.steps import list_phases

NAMES_MAX = 5  # more objects are counted by their kinds, and more keys or files are cut off


@dataclass(frozen=True, slots=True)
class PlannedPhase:
    number: int
    name: str
    summary: str
    duration: str
    steps: tuple[Step, ...]


@dataclass(frozen=True, slots=True)
class PlanFact:
    """Lines under one label. A line that begins with spaces belongs to the line above it."""

    label: str
    lines: Sequence[str]
    is_warning: bool = False


@dataclass(frozen=True, slots=True)
class OtherWay:
    """Whether another source loses less, with the command that takes it."""

    sentence: str
    advice: Advice = NO_ADVICE
    is_warning: bool = True


@dataclass(frozen=True, slots=True)
class PlanSummary:
    """The parts of a plan in the order in which they are shown. The gates that refuse follow them."""

    title: str
    phases: Sequence[PlannedPhase]
    failure_notes: Sequence[str]  # which failures are undone, and what is kept
    facts: Sequence[PlanFact]  # they end with the source and the losses
    other_way: OtherWay | None  # only of a restore


def summarize_plan(plan: Plan, now: float) -> PlanSummary:
    phases = list_planned_phases(plan)
    facts = (
        *list_action_facts(plan),
        PlanFact("afterwards", [each for each in plan.afterwards if not is_among_losses(plan, each)], True),
        *list_permission_facts(plan),
        *list_deciding_facts(plan, now),
    )
    return PlanSummary(
        format_title(plan),
        phases,
        list(describe_failures(plan, phases)),
        [each for each in facts if each.lines],
        describe_other_way(plan),
    )


def format_title(plan: Plan) -> str:
    chosen = plan.chosen
    return get_runbook(chosen.runbook).headline.format(
        cluster=chosen.cluster,
        members=join_names([node_plan.member for node_plan in chosen.shares]),
        stepped=join_names(plan.members) if plan.members else "a member",
        replaced=chosen.replaced.member if chosen.replaced else "",
        scope=describe_undelete_scope(plan) if chosen.undeletion else "",
    )


def join_names(names: Sequence[str], word: str = "and") -> str:
    return f"{', '.join(names[:-1])} {word} {names[-1]}" if names[1:] else "".join(names) or "no node"


def list_planned_phases(plan: Plan) -> list[PlannedPhase]:
    steps, planned = {step.key: step for step in plan.chosen.steps}, []
    for number, phase in enumerate(list_phases(plan.chosen.runbook, list(steps)), 1):
        own = tuple(steps[key] for key in phase.keys)
        duration = f"about {format_estimate(max(1.0, sum(map(plan.get_expected_s, own))))}"
        planned.append(PlannedPhase(number, phase.name, phase.summary, duration, own))
    return planned


def describe_failures(plan: Plan, phases: Sequence[PlannedPhase]) -> Iterator[str]:
    """Say where the point of no return is, where rollback ends, and whether the old data stays."""
    steps = plan.chosen.steps
    point, end = next(filter(plan.list_hold_choices, steps), None), next(filter(plan.is_final, steps), None)
    without_rollback = ", without rollback" if point and end == point else ""
    if point is None:
        yield "A failure is undone."
    elif point == steps[0]:
        yield f"A failure waits for your decision{without_rollback}."
    else:
        begun = next((phase.number for phase in phases if phase.steps[0] == point), 0)
        earlier = f"in {join_names([str(number) for number in range(1, begun)], 'or')}"
        yield f"A failure {earlier if begun else f'before {name_place(point, phases)}'} is undone."
        yield f"A later one waits for your decision{without_rollback}."
    if end and end != point:
        yield f"From {name_place(end, phases)} on, there is no rollback."
    if (plan.moves_data and not plan.chosen.shares[0].site) or plan.chosen.abilities.replaces_member:
        yield "The old data is kept."


def name_place(step: Step, phases: Sequence[PlannedPhase]) -> str:
    """Name a step by the number of the phase that it begins, else by its title."""
    phase = next(each for each in phases if step in each.steps)
    if step == phases[-1].steps[-1] and step != phase.steps[0]:
        return "the last step"
    return str(phase.number) if step == phase.steps[0] else f'"{reword_step_title(step.title)}" in {phase.number}'


def list_action_facts(plan: Plan) -> Iterator[PlanFact]:
    """Say what the plan changes, as far as its phases do not tell it."""
    chosen = plan.chosen
    abilities = chosen.abilities
    if abilities.restores_cluster:
        yield PlanFact("state", plan.seen if any(node_plan.site for node_plan in chosen.shares) else ())
        yield PlanFact("without", [join_names(chosen.without)] if chosen.without else (), True)
        yield PlanFact("declared off", chosen.powered_off, True)
    elif abilities.restores_files:
        paths = [path for node_plan in chosen.shares for path, _ in node_plan.lays]
        yield PlanFact(
            "files", [f"{len(paths)} from the bundle of {chosen.snapshot.id}", join_first(paths, NAMES_MAX)]
        )
        yield PlanFact("starts", [", ".join(describe_lay_starts(plan).lines)])
    elif abilities.starts_cluster:
        yield PlanFact("nodes", [describe_frozen_host(plan, node_plan) for node_plan in chosen.shares])
    elif abilities.renews_certificates:
        renewals = [each for node_plan in chosen.shares for each in node_plan.renews]
        added = sorted({address for each in renewals for address in each.adds})
        also = f", also for {', '.join(added)}" if added else ""
        yield PlanFact("renews", [f"{len(renewals)} certificates, with their keys{also}"])
    label = "how" if abilities.restores_deleted else "by hand" if abilities.restores_files else "changes"
    yield PlanFact(label, plan.changes)
    yield PlanFact("quorum", plan.quorum)
    yield PlanFact("load", describe_scans(chosen.steps, is_automatic=plan.is_automatic))


def is_among_losses(plan: Plan, remark: str) -> bool:
    """Tell whether a remark for afterwards only repeats a loss, with or without a label before it."""
    # The plan may come from a record or a history, which has both only as sentences.
    return any(loss.endswith(remark) or remark.endswith(f": {loss}") for loss in plan.losses)


def list_permission_facts(plan: Plan) -> Iterator[PlanFact]:
    """Show which gates are overridden and why, and who else has to approve."""
    yield PlanFact("overridden", [f"{gate.id}: {gate.evidence}" for gate in plan.overridden], True)
    if plan.incident:
        yield PlanFact("break-glass", [f"for incident {plan.incident}: {plan.reason}"], True)
        return
    yield PlanFact("reason", [plan.reason] if plan.reason else ())
    if plan.chosen.people > 1:
        yield PlanFact("approval", [describe_approval_need(plan)])
        yield PlanFact("digest", [plan.chosen.digest()])


def describe_approval_need(plan: Plan) -> str:
    approver = " or ".join(plan.chosen.approvers) or "any other person"
    keys = describe_signing_keys(plan.chosen.signers)
    proof = f", with {keys}" if keys else f" ({NOT_VERIFIED}: the inventory lists no SSH keys)"
    return f"by the person who starts it, and {approver}{proof}"


def list_deciding_facts(plan: Plan, now: float) -> Iterator[PlanFact]:
    if plan.chosen.undeletion:
        yield from list_undelete_facts(plan)
        return
    if plan.chosen.reversion:
        reverted, left_alone, kept = list_reverted_items(plan)
        shown, rest = reverted.lines[:NAMES_MAX], reverted.lines[NAMES_MAX:]
        yield PlanFact("reverts", [*shown, f"and {len(rest)} more"] if rest else [*shown])
        yield PlanFact("cannot revert", left_alone.lines, True)
        yield PlanFact("keeps", kept.lines, True)
    if plan.chosen.abilities.restores_cluster:
        yield PlanFact("from", [summarize_restore_source(plan, now)])
    yield PlanFact("loses", plan.losses, True)


def summarize_restore_source(plan: Plan, now: float) -> str:
    source, snapshot = plan.chosen.source, plan.chosen.snapshot
    if plan.chosen.moment:
        return f"the change log, {describe_moment(plan.chosen.moment.moment)}"
    if source is None:
        return f"the {'file' if plan.chosen.file else 'backup'} {describe_snapshot(snapshot, now)}"
    size = f", {format_size(plan.estimate.size_bytes)}" if plan.estimate and plan.estimate.size_bytes else ""
    if source.operation:
        return f"the data that {source.operation} has kept on {source.member}{size}"
    sources = (way.source for way in plan.ways if way.source and is_planned_option(plan, way))
    revision = next((f", revision {each.revision}" for each in sources if each.revision), "")
    return f"the member {source.member}{', read from its disk' if source.scratch else ''}{revision}{size}"


def list_undelete_facts(plan: Plan) -> Iterator[PlanFact]:
    undeletion, untouched = plan.chosen.undeletion, plan.untouched or Untouched()
    assert undeletion
    yield PlanFact("from", [describe_undelete_source(plan), *plan.seen])
    if undeletion.keys:
        yield PlanFact(
            "writes", [f"{format_count(len(undeletion.keys), 'key')}: {join_first(undeletion.keys, NAMES_MAX)}"]
        )
    yield PlanFact("creates", [summarize_creations(plan)] if undeletion.creates else ())
    completes = [name.format_outside(undeletion.namespace) for name in undeletion.completes]
    yield PlanFact("links", [f"to their owners again: {join_first(completes, NAMES_MAX)}"] if completes else ())
    yield PlanFact("sets off", list(group_by_reason(untouched.effects, shown_max=len(untouched.effects))), True)
    yield PlanFact("waits for", describe_blockers(untouched), True)
    yield PlanFact("warning", plan.losses[len(untouched.lost) :], True)
    yield PlanFact("exists, but differs", [str(each) for each in untouched.lost if each.fields], True)
    yield PlanFact("cannot come back", [str(each) for each in untouched.lost if not each.fields], True)
    yield PlanFact("loses", () if untouched.lost else ["nothing: no object or key that exists is overwritten"])


def summarize_creations(plan: Plan) -> str:
    """Name a few objects, and count many by their kinds. Other namespaces than the named one are always listed."""
    undeletion = plan.chosen.undeletion
    assert undeletion
    creates, namespace = undeletion.creates, undeletion.namespace
    if len(creates) <= NAMES_MAX:
        return ", ".join(name.format_outside(namespace) for name in creates)
    kinds = ", ".join(f"{count} {kind}" for kind, count in Counter(name.kind for name in creates).most_common())
    others = sorted({name.namespace for name in creates} - {"", namespace})
    return f"{len(creates)} objects{f', also in {join_names(others)}' if others else ''}: {kinds}"


def describe_other_way(plan: Plan) -> OtherWay | None:
    if (verdict := judge_other_ways(plan)) is None:
        return None
    comparison = compare_recovery_options(plan)
    way = next(iter((*comparison.better, *comparison.newer)), None)
    if way is None:
        return (
            OtherWay("No other source loses less.", is_warning=False)
            if comparison.is_best
            else OtherWay(f"{verdict.sentence}.")
        )
    if way.advice.command == advise("inspect").command:  # the way is what a person does before that look
        return OtherWay(f"{verdict.sentence}.")
    if way.is_lossless:
        return OtherWay("Another way loses nothing:", way.advice)
    if verdict.word == "Yes":
        revision = f", at revision {way.source.revision}," if way.source and way.source.revision else ""
        return OtherWay(f"Another source{revision} loses less or the same:", way.advice)
    return OtherWay("Quorate recommends another way to the same revision:", way.advice)
