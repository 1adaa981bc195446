"""The bars of a report's charts: phases, steps and faults."""

from collections.abc import Iterator
from itertools import pairwise

from quorate.audit import DECISION_STEP
from quorate.engine.procedure import load_procedure
from quorate.engine.recovery_times import (
    RecoveryTimes,
)
from quorate.report.audit_acts import group_acts_by_step
from quorate.report.document import (
    TimelineBar,
)
from quorate.report.input import (
    ReportInput,
)
from quorate.report.recovery_time import find_outage_start
from quorate.runbook_table import find_runbook
from quorate.text.released_strings import (
    reword_step_title,
)

PEOPLE_BAR, MACHINE_BAR, FAULT_BAR = "people", "machine", "fault"
PHASE_NAMES = {
    "declared": "Fault in effect",
    "detected": "Detected",
    "approved": "Plan shown and approved",
    "started": "Started",
    "quorum": "Quorum restored",
    "readyz": "API server ready",
    "first_write": "First write",
    "api_write": "First write through the API",
    "workload": "Workload served",
    "handed_back": "Verified and released",
}


def is_self_healed(evidence: ReportInput) -> bool:
    """Tell whether a drill ran no operation, so that there are no phases of a recovery."""
    return bool(evidence.drill and not evidence.drill.operations)


def list_timeline_bars(evidence: ReportInput, clock: RecoveryTimes) -> Iterator[TimelineBar]:
    """List a drill's phases, or the time that people took; then every step, with those of a drill's operations."""
    since = clock.detected or clock.declared
    if evidence.drill:
        yield from () if is_self_healed(evidence) else list_phase_bars(clock)
    elif served_until := find_outage_start(evidence)[0]:
        yield TimelineBar("Outage until somebody acted", PEOPLE_BAR, served_until, evidence.asked)
    if not evidence.drill and since is not None and clock.approved is not None and clock.approved > since:
        yield TimelineBar("Request, plan, approval", PEOPLE_BAR, since, clock.approved)
    if evidence.stepped:
        yield from list_step_bars(evidence)
    elif not (evidence.drill and evidence.drill.probed and evidence.drill.timeline):  # those stand beside the probe
        runbook = find_runbook(evidence.kind)
        usual_steps = load_procedure(runbook).steps if runbook else ()
        titles = {step.key: reword_step_title(step.title) for step in usual_steps}
        for spell in group_acts_by_step(evidence.acts):
            if spell.step not in {"approval", DECISION_STEP}:
                label, state = titles.get(spell.step, spell.step), "failed" if spell.failed else "done"
                yield TimelineBar(label, MACHINE_BAR, spell.since, spell.until, state, spell.places)
    for each in evidence.carried:
        yield from list_step_bars(each)


def list_drill_periods(evidence: ReportInput) -> Iterator[TimelineBar]:
    """List the faults and the steps of a drill with a probe. A fault that was not lifted lasts until the end."""
    if evidence.drill and (probed := evidence.drill.probed):
        for each in (each for each in evidence.drill.resources if each.kind == "fault"):
            attempt = "not achieved: " if evidence.drill.has_caused_fault is False else ""
            yield TimelineBar(
                f"{each.place}: {attempt}{each.name}", FAULT_BAR, each.made, each.destroyed or probed.ended
            )
        steps = (each for each in evidence.drill.timeline if each.until > probed.began and each.since < probed.ended)
        yield from (TimelineBar(each.title, MACHINE_BAR, each.since, each.until, each.state) for each in steps)


def list_phase_bars(clock: RecoveryTimes) -> Iterator[TimelineBar]:
    """List a bar between each two readings; the time until the approval counts as people's."""
    for (_, since), (name, until) in pairwise(clock.list_reached_times()):
        yield TimelineBar(
            PHASE_NAMES.get(name, name), PEOPLE_BAR if name == "approved" else MACHINE_BAR, since, until
        )


def list_step_bars(evidence: ReportInput) -> Iterator[TimelineBar]:
    if evidence.stepped is None:
        return
    titles = {step.key: reword_step_title(step.title) for step in evidence.plan.chosen.steps} if evidence.plan else {}
    for key in dict.fromkeys(step.id for step in evidence.stepped.steps):
        own = [step for step in evidence.stepped.steps if step.id == key and step.started is not None]
        if not own:
            continue
        states = {step.state for step in own}
        state = next((each for each in ("failed", "skipped", "running") if each in states), "done")
        undone = key.removeprefix("undo-")
        label = titles.get(key) or (f"Undo: {titles.get(undone, undone)}" if undone != key else key)
        since = min(step.started or 0.0 for step in own)
        until = max((step.started or 0.0) + (step.duration_s or 0.0) for step in own)
        yield TimelineBar(label, MACHINE_BAR, since, until, state, tuple(step.host for step in own))
