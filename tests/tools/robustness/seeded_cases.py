"""A seed decides everything about a run, so that the seed alone repeats it.

In a restore from a survivor, the 2 and 3 in a step's name stand for the members in the order of their joins.
"""

import random
import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from deploy.lab.spec import LINKS
from tests.tools.robustness.faults import FAULTS, FIRST, JOINING, NEED_BACKUP, SURVIVOR_FAULTS
from tests.tools.robustness.moments import COUNTED, JOINERS, NOTING, OF_SHAPE, STEPS, Moment, list_survivor_steps

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.tools.robustness.faults import Fault

# From the first record of a restore to its end, by the control plane. On K3s, every moment belongs to a step.
USUAL_S = {"none": 6.0, "systemd": 16.0}
USUAL_ROUND_TRIPS = 70
JITTER_S = 0.3
WHENEVER = 0.4  # of all instants are at no step in particular
COUNT = re.compile(rf"(?P<when>{'|'.join(COUNTED)}):(?P<first>[1-9][0-9]*)(?:-(?P<last>[1-9][0-9]*))?")


@dataclass(frozen=True, slots=True)
class Strike:
    """One fault at one moment on one node, for so long."""

    fault: Fault
    moment: Moment
    node: int
    lasts_s: float

    def __str__(self) -> str:
        lasts = f", for {self.lasts_s} s" if self.lasts_s else ""
        return f"{self.fault.name}  {self.moment}{lasts}, node {self.node + 1}"


@dataclass(frozen=True, slots=True)
class Case:
    """Everything that is done to one restore."""

    seed: int
    strikes: tuple[Strike, ...]
    at: str = ""  # the first moment, where it was asked for and not drawn
    control_plane: str = "none"
    lost: bool = False  # quorum, before the restore begins
    link: str = ""
    survivor: int | None = None  # the node whose data is restored after the others were wiped
    skips: bool = False  # a person skips a join that is held

    @property
    def name(self) -> str:
        faults = " + ".join(strike.fault.name for strike in self.strikes)
        return faults if self.survivor is None else f"{faults}, from a survivor"

    @property
    def moment(self) -> str:
        return " and ".join(str(strike.moment) for strike in self.strikes)

    @property
    def description(self) -> str:
        source = "" if self.survivor is None else f", from the survivor on node {self.survivor + 1}"
        return " and ".join(map(str, self.strikes)) + source + ", skipping" * self.skips

    @property
    def lab_kind(self) -> str:
        """Cases of one kind can follow each other on a lab."""
        return "bounded" if self.bounded else ""

    @property
    def bounded(self) -> bool:
        return any(strike.fault.bounded for strike in self.strikes)

    @property
    def way(self) -> str:
        """The choice that a person prefers at a hold."""
        return next((strike.fault.way for strike in self.strikes if strike.fault.way), "skip" * self.skips)

    @property
    def command(self) -> str:
        at = f" --at {self.at}" if self.at else ""
        faults = f" --faults {len(self.strikes)}" if len(self.strikes) > 1 else ""
        shape = f" --control-plane {self.control_plane}" if self.control_plane != "none" else ""
        shape += f" --link {self.link}" if self.link else ""
        only, lost = self.strikes[0].fault.name, " --lost" * self.lost + " --survivor" * (self.survivor is not None)
        return f"python -m tests.tools.robustness --seed {self.seed} --runs 1 --only {only}{at}{faults}{shape}{lost}"


def add_link(case: Case, link: str) -> Case:
    """Spread the moments that belong to no step over the longer restore."""

    def stretch(strike: Strike) -> Strike:
        if strike.moment.when:
            return strike
        factor = 1 + USUAL_ROUND_TRIPS * LINKS[link].round_trip_s / USUAL_S[case.control_plane]
        return replace(strike, moment=replace(strike.moment, later_s=strike.moment.later_s * factor))

    return replace(case, link=link, strikes=tuple(map(stretch, case.strikes))) if link else case


def list_fault_steps(fault: Fault, control_plane: str) -> tuple[str, ...]:
    """List the steps at which a fault matters in such a lab."""
    return OF_SHAPE[control_plane] if fault.steps == STEPS else fault.steps


def list_survivor_moments(fault: Fault, control_plane: str) -> tuple[str, ...]:
    """List the moments at which a fault matters in a restore from a survivor. Nothing follows the last step."""
    steps = list_survivor_steps(control_plane)
    if fault.victim == JOINING:
        steps = tuple(step for step in steps if ":" in step)
    elif fault.victim == FIRST:  # from the fence to the start, it has no process
        steps = (*steps[: steps.index("fence")], *steps[steps.index("start") :])
    elif fault.name in NEED_BACKUP:
        steps = ()
    elif not fault.bounded and fault.steps != STEPS:
        steps = fault.steps
    return tuple(
        f"{when}:{step}" for step in steps for when in ("in", "after") if (when, step) != ("after", "release")
    )


def at_each(
    fault: Fault, asked: str = "", control_plane: str = "none", *, lost: bool = False, survivor: bool = False
) -> tuple[str, ...]:
    """As `in:swap` and `after:swap`: the moments of all steps that a fault is about, or the one that is asked for.

    Of `call:1-40` as many as are meant.
    """
    if numbered := COUNT.fullmatch(asked):
        first = int(numbered["first"])
        last = int(numbered["last"] or first)
        return tuple(f"{numbered['when']}:{number}" for number in range(first, last + 1))
    steps = (*list_fault_steps(fault, control_plane), *(NOTING if fault.steps == STEPS else ()))
    steps = () if fault.victim else tuple(step for step in steps if not (lost and step == "list"))
    every = tuple(f"{when}:{step}" for step in steps for when in ("in", "after"))
    every = list_survivor_moments(fault, control_plane) if survivor else every
    return every if asked in {"", "each"} else (asked,)


def draw_case(seed: int, only: str = "", faults: int = 1, control_plane: str = "none", nodes: int = 3) -> Case:
    """A second fault is another one, and on another node."""
    usual = [
        name
        for name, fault in FAULTS.items()
        if name != "none" and not fault.victim and not (faults > 1 and fault.bounded)
    ]
    first = draw_strike(f"{seed}", only or draw_fault(f"{seed}", usual), control_plane, nodes)
    if faults == 1:
        return Case(seed, (first,), control_plane=control_plane)
    second = draw_strike(
        f"{seed}/2", draw_fault(f"{seed}/2", list_second_faults(first.fault)), control_plane, nodes - 1
    )
    elsewhere = replace(second, node=(first.node + 1 + second.node) % nodes)
    return Case(seed, (first, elsewhere), control_plane=control_plane)


def draw_survivor_case(seed: int, only: str = "", at: str = "", faults: int = 1, control_plane: str = "none") -> Case:
    """Draw a restore from a survivor. A fault at the step of a joining member strikes that one or the first."""
    names = [name for name in SURVIVOR_FAULTS if not (faults > 1 and FAULTS[name].bounded)]
    fault, chance = FAULTS[only or names[seed // 2 % len(names)]], random.Random(f"{seed}/survivor")
    survivor, skips, place = chance.randrange(3), chance.choice((False, True)), chance.randrange(3)
    order = [survivor, *(node for node in range(3) if node != survivor)]

    def draw_timing(fault: Fault, name: str) -> tuple[Moment, float]:
        rest = random.Random(f"{seed}/survivor/{name}")
        lasts_s, later_s = round(rest.uniform(*fault.lasts_s), 2), round(rest.uniform(0, JITTER_S), 2)
        return replace(at_that(rest.choice(list_survivor_moments(fault, control_plane))), later_s=later_s), lasts_s

    moment, lasts_s = draw_timing(fault, "first")
    moment = at_that(at) if at else moment
    if fault.victim == FIRST:
        place = 0
    elif place or fault.victim:
        place = int(moment.step.partition(":")[2] or JOINERS[place - 1]) - 1
    strikes = [Strike(fault, moment, order[place], lasts_s)]
    if faults > 1:
        others = [name for name in list_second_faults(fault) if name not in NEED_BACKUP]
        second = FAULTS[draw_fault(f"{seed}/2", others)]
        moment, lasts_s = draw_timing(second, "second")
        strikes.append(Strike(second, moment, order[(place + chance.choice((1, 2))) % 3], lasts_s))
    return Case(seed, tuple(strikes), at, control_plane, survivor=survivor, skips=skips)


def list_survivor_cases(seed: int, only: str, at: str, faults: int, control_plane: str) -> Iterator[Case]:
    for each in at_each(FAULTS[only], at, control_plane, survivor=True) if at else ("",):
        yield draw_survivor_case(seed, only, each, faults, control_plane)


def draw_fault(seed: str, names: list[str]) -> str:
    return random.Random(f"{seed}/fault").choice(names)


def draw_strike(seed: str, name: str, control_plane: str, nodes: int) -> Strike:
    """Fault and instant are drawn apart, so that --only changes no instant."""
    fault, rest = FAULTS[name], random.Random(f"{seed}/rest")
    node, lasts_s = rest.randrange(nodes), rest.uniform(*fault.lasts_s)
    return Strike(fault, parse_moment(rest, fault, control_plane), node, round(lasts_s, 2))


def list_second_faults(first: Fault) -> list[str]:
    """State is lost once; a filesystem that can be filled does not outlive a reboot, so it is filled alone."""
    return [
        name
        for name, fault in FAULTS.items()
        if name not in ("none", first.name) and not (fault.bounded or fault.victim or (fault.way and first.way))
    ]


def list_cases(
    first: int,
    runs: int,
    only: str,
    at: str = "",
    faults: int = 1,
    control_plane: str = "none",
    *,
    lost: bool = False,
) -> Iterator[Case]:
    """Yield a case for each seed; with `each`, for every moment in turn."""
    for seed in range(first, first + runs):
        drawn = replace(draw_case(seed, only, faults, control_plane), lost=lost)
        if not at:
            yield drawn
            continue
        strike, *others = drawn.strikes
        for each in at_each(strike.fault, at, control_plane, lost=lost):
            yield replace(drawn, strikes=(replace(strike, moment=at_that(each)), *others), at=each)


def at_that(asked: str) -> Moment:
    when, _, what = asked.partition(":")
    return Moment(when, "", 0.0, int(what)) if when in COUNTED else Moment(when, what, 0.0)


def parse_moment(rest: random.Random, fault: Fault, control_plane: str) -> Moment:
    """Parse a moment. Right before a step means after the step before it."""
    if fault.at:
        return at_that(fault.at)
    anywhere = rest.random() < WHENEVER
    when, step = rest.choice(("in", "after")), rest.choice(list_fault_steps(fault, control_plane))
    later_s = rest.uniform(0, JITTER_S)
    if anywhere and fault.steps == STEPS and control_plane in USUAL_S:
        return Moment("", "", round(rest.uniform(0, USUAL_S[control_plane]), 2))
    return Moment(when, step, round(later_s, 2))
