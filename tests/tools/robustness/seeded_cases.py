"""A seed decides everything about a run, so that the seed alone repeats it."""

from __future__ import annotations

import random
import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from deploy.lab.spec import LINKS
from tests.tools.robustness.faults import FAULTS
from tests.tools.robustness.moments import COUNTED, NOTING, OF_SHAPE, STEPS, Moment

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

    @property
    def name(self) -> str:
        return " + ".join(strike.fault.name for strike in self.strikes)

    @property
    def moment(self) -> str:
        return " and ".join(str(strike.moment) for strike in self.strikes)

    @property
    def description(self) -> str:
        return " and ".join(map(str, self.strikes))

    @property
    def lab_kind(self) -> str:
        """Cases of one kind can follow each other on a lab."""
        return "bounded" if self.bounded else ""

    @property
    def bounded(self) -> bool:
        return any(strike.fault.bounded for strike in self.strikes)

    @property
    def way(self) -> str:
        """How an operation is gone on with that has to be adopted."""
        return next((strike.fault.way for strike in self.strikes if strike.fault.way), "")

    @property
    def command(self) -> str:
        at = f" --at {self.at}" if self.at else ""
        faults = f" --faults {len(self.strikes)}" if len(self.strikes) > 1 else ""
        shape = f" --control-plane {self.control_plane}" if self.control_plane != "none" else ""
        shape += f" --link {self.link}" if self.link else ""
        only, lost = self.strikes[0].fault.name, " --lost" if self.lost else ""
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


def at_each(fault: Fault, asked: str = "", control_plane: str = "none") -> tuple[str, ...]:
    """As `in:swap` and `after:swap`: the moments of all steps that a fault is about, or the one that is asked for.

    Of `call:1-40` as many as are meant.
    """
    if numbered := COUNT.fullmatch(asked):
        first = int(numbered["first"])
        last = int(numbered["last"] or first)
        return tuple(f"{numbered['when']}:{number}" for number in range(first, last + 1))
    all_of_them = (*list_fault_steps(fault, control_plane), *(NOTING if fault.steps == STEPS else ()))
    every = tuple(f"{when}:{step}" for step in all_of_them for when in ("in", "after"))
    return every if asked in {"", "each"} else (asked,)


def draw_case(seed: int, only: str = "", faults: int = 1, control_plane: str = "none", nodes: int = 3) -> Case:
    """A second fault is another one, and on another node."""
    usual = [name for name, fault in FAULTS.items() if name != "none" and not (faults > 1 and fault.bounded)]
    first = draw_strike(f"{seed}", only or draw_fault(f"{seed}", usual), control_plane, nodes)
    if faults == 1:
        return Case(seed, (first,), control_plane=control_plane)
    second = draw_strike(
        f"{seed}/2", draw_fault(f"{seed}/2", list_second_faults(first.fault)), control_plane, nodes - 1
    )
    elsewhere = replace(second, node=(first.node + 1 + second.node) % nodes)
    return Case(seed, (first, elsewhere), control_plane=control_plane)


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
        if name not in ("none", first.name) and not fault.bounded and not (fault.way and first.way)
    ]


def list_cases(
    first: int, runs: int, only: str, at: str = "", faults: int = 1, control_plane: str = "none"
) -> Iterator[Case]:
    """Yield a case for each seed; with `each`, for every moment in turn."""
    for seed in range(first, first + runs):
        drawn = draw_case(seed, only, faults, control_plane)
        if not at:
            yield drawn
            continue
        strike, *others = drawn.strikes
        for each in at_each(strike.fault, at, control_plane):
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
