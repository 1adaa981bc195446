"""`python -m tests.tools.robustness.drills`: drills whose daemon, Temporal or both are killed at each act in turn."""

import argparse
import itertools
import sys
import time
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.lab import LabSpec, down, up
from deploy.lab.process import poll_until
from tests.tools.robustness.checker import judge_ending
from tests.tools.robustness.lab_reader import read_lab
from tests.tools.robustness.machine_cases import SHORT_DRILL
from tests.tools.robustness.moments import POLL_S, Trail
from tests.tools.robustness.product import Product, await_output, parse_object, parse_result, remove_lab
from tests.tools.robustness.readings import Evidence, Told
from tests.tools.robustness.restore import END_S, World
from tests.tools.robustness.run import is_serving, tidy_lab
from tests.tools.robustness.writers import allow_deleted_writes, delete_earlier_writes, load_base_keys, run_writers

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterator

    from tests.tools.robustness.readings import Reading
    from tests.tools.robustness.writers import Writers

KILLED = {"daemon": ("daemon",), "temporal": ("temporal",), "both": ("temporal", "daemon")}
WHEN = {"begun": ("begun",), "over": ("over",), "each": ("begun", "over")}
LATER_S = 60  # what a node takes back by itself may come after the end that is told
OVER = {"passed", "passed-with-findings", "failed", "stopped", "refused", ""}


@dataclass(frozen=True, slots=True)
class Kill:
    """Of whom, and at which act of the drill: when it is on record that it begins, or that it is over."""

    who: str
    when: str
    act: int

    def __str__(self) -> str:
        return f"{self.who} killed when act {self.act} is {self.when}"


@dataclass(frozen=True, slots=True)
class Drilled:
    """What came of one drill; `struck` is the act that it struck at, "" where the drill had ended before."""

    kill: Kill
    struck: str
    outcome: str
    wrong: tuple[str, ...]
    findings: tuple[str, ...]
    seconds: float


def main() -> int:
    """0 when the cluster was as before after every drill, and nothing of ours was left."""
    asked = build_parser().parse_args()
    down(asked.lab)
    done: list[Drilled] = []
    try:
        world = prepare_lab(asked.lab, asked.control_plane)
        for kill in list_kills(asked.who, asked.when, asked.first):
            drilled = run_drill(world, kill, asked.scenario)
            if not drilled.struck:
                break  # it has no more acts
            done.append(drilled)
            say("\n".join((format_drill(drilled), *(f"  {each}" for each in (*drilled.findings, *drilled.wrong)))))
            if drilled.wrong:
                return 1
    except KeyboardInterrupt:
        return 130
    finally:
        say(format_drill_summary(done))
        remove_lab(asked.lab)
    return 0


def build_parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(prog="python -m tests.tools.robustness.drills", description=__doc__)
    top.add_argument("--who", choices=KILLED, default="daemon")
    top.add_argument("--when", choices=WHEN, default="each", help="an act is")
    top.add_argument(
        "--scenario", default=str(SHORT_DRILL), help="one that leaves the cluster as it was; a name or a file"
    )
    top.add_argument("--control-plane", choices=("none", "systemd"), default="none", help="beside etcd")
    top.add_argument("--first", type=int, default=1, help="act")
    top.add_argument("--lab", default="rehearsal", help="its name")
    return top


def list_kills(who: str, when: str, first: int) -> Iterator[Kill]:
    return (Kill(who, each, act) for act in itertools.count(first) for each in WHEN[when])


def prepare_lab(name: str, control_plane: str) -> World:
    """Start a lab that allows drills, with a sandbox and a backup."""
    lab = up(LabSpec(name, 3, "3.6", control_plane, sandbox=True), say)
    allow_deleted_writes(lab)
    product = Product(lab)
    product.up()
    loaded = load_base_keys(lab)
    product.backup()
    return World(lab, product, loaded)


def run_drill(world: World, kill: Kill, scenario: str) -> Drilled:
    """Run one drill while clients write through every member."""
    delete_earlier_writes(world.lab)
    product, before, began = world.product, read_lab(world.lab), time.monotonic()
    trail = Trail(product.state / "operations", frozenset(product.operations("drill")), "drill")
    with run_writers(world.lab, f"{kill.act}-{time.time_ns()}") as writers:
        is_serving(writers, 0)
        waiting = product.begin_drill(scenario)
        struck = kill_processes(world, kill, trail, waiting)
        said = read_outcome(world, trail, waiting)
        over = time.monotonic()
        is_serving(writers, over)
    wrong = list_lasting_flaws(world, before, trail, writers, said, over)
    return Drilled(kill, struck, said.outcome, wrong, said.findings, over - began)


def kill_processes(world: World, kill: Kill, trail: Trail, waiting: subprocess.Popen[str]) -> str:
    """Both processes run again afterwards."""
    while waiting.poll() is None:
        trail.follow()
        acts = trail.begun()
        if kill.when == "over":
            acts = tuple(each for each in acts if trail.over(each))
        if len(acts) >= kill.act:
            for name in KILLED[kill.who]:
                world.product.kill(name)
            world.product.up()
            return " ".join(acts[kill.act - 1]["argv"])[:60]
        time.sleep(POLL_S)
    return ""


def read_outcome(world: World, trail: Trail, waiting: subprocess.Popen[str]) -> Told:
    """Read the outcome from the command's output, or else ask for it."""
    said = parse_result(parse_object(await_output(waiting, END_S)))
    trail.follow()
    if trail.operation and not said.outcome:
        said = parse_result(world.product.json("watch", trail.operation, "--wait-timeout", f"{END_S}s"))
    return said


def list_lasting_flaws(
    world: World, before: Reading, trail: Trail, writers: Writers, said: Told, over: float
) -> tuple[str, ...]:
    """List the flaws that remain when the cluster has had time to recover."""
    wrong: tuple[str, ...] = ()

    def whole() -> bool:
        nonlocal wrong
        wrong = list_drill_flaws(world, before, trail, writers, said, over)
        return not wrong

    poll_until(whole, LATER_S, 2.0)
    if not tidy_lab(world.lab):
        wrong += ("the cluster does not come to rest",)
    return wrong


def list_drill_flaws(
    world: World, before: Reading, trail: Trail, writers: Writers, said: Told, over: float
) -> tuple[str, ...]:
    recorded = world.product.recorded(trail.operation)
    told_twice = () if said.outcome == recorded else (f"it said {said.outcome}, the record says {recorded}",)
    unknown = () if said.outcome in OVER else (f"it ended as {said.outcome}: {said.error}",)
    undone = Told("undone", recorded="undone")  # to the checker a drill is a restore that was taken back
    writes, objects = tuple(writers.writes), tuple(writers.objects)
    seen = Evidence(trail.operation, 0, world.loaded, before, read_lab(world.lab), writes, over, undone, objects)
    return (*told_twice, *unknown, *judge_ending(seen).wrong)


def format_drill(drilled: Drilled) -> str:
    return f"{drilled.kill} (`{drilled.struck}`): {drilled.outcome or 'nothing begun'}, {drilled.seconds:.1f} s"


def format_drill_summary(done: list[Drilled]) -> str:
    outcomes = Counter(each.outcome or "nothing begun" for each in done)
    ends = ", ".join(f"{number} {outcome}" for outcome, number in sorted(outcomes.items()))
    bad = sum(bool(each.wrong) for each in done)
    return f"\n{len(done)} drills: {ends or 'none'}; {bad} left something or lost something"


def say(text: str) -> None:
    print(text, flush=True)


if __name__ == "__main__":
    sys.exit(main())
