"""The plan of a drill as text: its stages with their faults, and what is checked at the end."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorate.text.control_characters import show_on_one_line
from worker.cli.common.output import get_colours

if TYPE_CHECKING:
    from quorate.scenario.fields import Scenario, Stage

FAULT_SENTENCES = {
    "stop": "The drill stops etcd on {at}.",
    "kill": "The drill kills etcd on {at}.",
    "cut": "The drill blocks the traffic between {at} and the other members.",
    "wipe": "The drill kills etcd on {at}, and hides its data.",
    "lose-api": "The drill stops all API servers, and hides the control plane's files on {at}.",
}
ROLE_NAMES = {"leader": "the leader", "follower": "a follower", "majority": "a majority of the members"}


def render_drill_plan(cluster: str, scenario: "Scenario") -> str:
    lines = [f"{scenario.title}.", f"expected: {scenario.hypothesis}", "", "stages:"]
    for number, stage in enumerate(scenario.stages, 1):
        lines += [f"  {number}. {stage.title}", *(f"     {each}" for each in describe_stage(stage))]
    lines += ["", f"checks at the end: {', '.join(each.check for each in scenario.proof)}"]
    heading = get_colours()(f"DRILL {scenario.scenario} on {cluster}", "bold")
    return "\n".join((heading, "", *map(show_on_one_line, lines)))


def describe_stage(stage: "Stage") -> Iterator[str]:
    if stage.fault:
        yield FAULT_SENTENCES[stage.fault.kind].format(at=ROLE_NAMES.get(stage.fault.at, stage.fault.at))
    if stage.mistake:
        yield f"The drill deletes all keys below {stage.mistake.prefix}."
    if stage.spoil:
        yield "The drill stores a damaged copy of the newest backup, and removes it afterwards."
    yield f"It runs the operation `{stage.run}`." if stage.run else f"The fault lasts {stage.hold:g} s."
