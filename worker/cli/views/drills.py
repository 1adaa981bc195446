"""Drills as text: the plan of one, the scenarios with their last runs, and the drills that are due."""

import math
from collections.abc import Iterator, Sequence

from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import format_seconds
from worker.cli.views.terminal import TextColours, ViewStyle, format_next, format_table
lazy from quorate.drill.coverage import DrillCoverage
lazy from quorate.drill.own_checks import OwnChecks
lazy from quorate.drill.runbook import DrillRequest
lazy from quorate.drill.scenario import Scenario, Stage
lazy from quorate.engine.gates import COMPARE_MEMBERS, LIST_KEYS, describe_purposes

FAULT_SENTENCES = {
    "stop": "The drill stops etcd on {at}.",
    "kill": "The drill kills etcd on {at}.",
    "cut": "The drill blocks the traffic between {at} and the other members.",
    "wipe": "The drill kills etcd on {at}, and hides its data.",
    "lose-api": "The drill stops all API servers, and hides the control plane's files on {at}.",
    "reboot": "The drill reboots the machine of {at}.",
}
ROLE_NAMES = {"leader": "the leader", "follower": "a follower", "majority": "a majority of the members"}


def render_drill_plan(request: DrillRequest, paint: TextColours) -> str:
    cluster, scenario, own = request.cluster, request.scenario, OwnChecks(request.scenario, request.settings)
    lines = [f"{scenario.title}.", f"expected: {scenario.hypothesis}", "", "stages:"]
    for number, stage in enumerate(scenario.stages, 1):
        lines += [f"  {number}. {stage.title}", *(f"     {each}" for each in describe_stage(stage))]
        lines += [f"     The check {each} reads the sandbox." for each in own.list_in_sandbox(stage)]
        lines += [f"     {describe_allowed_gap(*each)}" for each in own.list_allowed_gaps(stage).items()]
    lines += ["", f"checks at the end: {', '.join(each.check for each in scenario.proof)}"]
    lines += [f"your checks before the drill: {', '.join(own.list_before())}"] * bool(own.list_before())
    lines += [f"load: {each}" for each in describe_drill_scans(scenario)]
    heading = paint(f"DRILL {scenario.scenario} on {cluster}", "bold")
    return "\n".join((heading, "", *map(show_on_one_line, lines)))


def describe_allowed_gap(name: str, gap_s: float) -> str:
    if math.isinf(gap_s):
        return f"The check {name} has to pass again afterwards."
    return f"The check {name} may fail for {format_seconds(gap_s)}." if gap_s else f"The check {name} must not fail."


def describe_drill_scans(scenario: Scenario) -> tuple[str, ...]:
    runs = [stage.abilities for stage in scenario.stages]
    compares = "same-data" in scenario.steady or any(each.rebuilds_members for each in runs)
    purposes = [LIST_KEYS] if any(each.restores_cluster for each in runs) else []
    return describe_purposes([*purposes, COMPARE_MEMBERS] if compares else purposes)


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
    if stage.fault and stage.fault.kind == "reboot":
        yield f"It observes the cluster for {stage.hold:g} s, and then waits until the member is back."
        return
    yield f"It runs the operation `{stage.run}`." if stage.run else f"It lifts the fault after {stage.hold:g} s."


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
