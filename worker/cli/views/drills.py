"""Drills as text: the plan of one, the scenarios with their last runs, and the drills that are due."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from quorate.advice import advise
from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import format_seconds
from worker.cli.views.format import TextColours, ViewStyle
from worker.cli.views.tables import format_table
from worker.cli.views.terminal import format_next

if TYPE_CHECKING:
    from quorate.drill.coverage import DrillCoverage
    from quorate.scenario.fields import Scenario, Stage

FAULT_SENTENCES = {
    "stop": "The drill stops etcd on {at}.",
    "kill": "The drill kills etcd on {at}.",
    "cut": "The drill blocks the traffic between {at} and the other members.",
    "wipe": "The drill kills etcd on {at}, and hides its data.",
    "lose-api": "The drill stops all API servers, and hides the control plane's files on {at}.",
}
ROLE_NAMES = {"leader": "the leader", "follower": "a follower", "majority": "a majority of the members"}


def render_drill_plan(cluster: str, scenario: Scenario, paint: TextColours) -> str:
    lines = [f"{scenario.title}.", f"expected: {scenario.hypothesis}", "", "stages:"]
    for number, stage in enumerate(scenario.stages, 1):
        lines += [f"  {number}. {stage.title}", *(f"     {each}" for each in describe_stage(stage))]
    lines += ["", f"checks at the end: {', '.join(each.check for each in scenario.proof)}"]
    lines += [f"load: {each}" for each in describe_drill_scans(scenario)]
    heading = paint(f"DRILL {scenario.scenario} on {cluster}", "bold")
    return "\n".join((heading, "", *map(show_on_one_line, lines)))


def describe_drill_scans(scenario: Scenario) -> tuple[str, ...]:
    from quorate.engine.member_scans import COMPARE_MEMBERS, LIST_KEYS, describe_purposes

    runs = {stage.run for stage in scenario.stages}
    compares = "same-data" in scenario.steady or bool(runs & {"restore", "replace-member"})
    return describe_purposes([LIST_KEYS] * ("restore" in runs) + [COMPARE_MEMBERS] * compares)


def describe_stage(stage: Stage) -> Iterator[str]:
    if stage.fault:
        yield FAULT_SENTENCES[stage.fault.kind].format(at=ROLE_NAMES.get(stage.fault.at, stage.fault.at))
    if stage.mistake:
        yield f"The drill deletes all keys below {stage.mistake.prefix}."
    if stage.spoil:
        yield "The drill stores a damaged copy of the newest backup, and removes it afterwards."
    if stage.run == "prove-site":
        yield "The drill uses the offline kit, the store and the sandbox. It does not contact the cluster."
        return
    yield f"It runs the operation `{stage.run}`." if stage.run else f"The fault lasts {stage.hold:g} s."


def render_drill_list(scenarios: Sequence[Scenario], drills: Sequence[DrillCoverage], paint: TextColours) -> str:
    rows = [[each.scenario, "yes" if each.faults else "no", each.title] for each in scenarios]
    return f"{format_table([['SCENARIO', 'FAULTS', ''], *rows])}\n\n{render_last_drills(drills, paint)}"


def render_last_drills(drills: Sequence[DrillCoverage], paint: TextColours) -> str:
    if not drills:
        return "no drill has run yet, and the inventory requires none"
    rows = [
        [
            each.cluster,
            each.scenario,
            paint.colour_state(each.verdict or "never"),
            format_seconds((each.now - each.held).total_seconds()) if each.held else "-",
            each.why_due or "-",
            each.operation or "-",
        ]
        for each in drills
    ]
    return format_table([["CLUSTER", "SCENARIO", "LAST", "AGO", "DUE", "OPERATION"], *rows])


def render_due_drills(drills: Sequence[DrillCoverage], style: ViewStyle) -> str:
    entries = (
        f"{style.paint.colour_state('WARN')} {each.cluster}: the drill {each.scenario} is due: {each.why_due}\n"
        + format_next(style.format_advice(advise("drill start", each.scenario, each.cluster)), 3)
        for each in drills
    )
    return "\n".join(entries) or "nothing is due"
