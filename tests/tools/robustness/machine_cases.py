"""A seed decides which fault of machines strikes which operation. Twelve seeds in a row have every pair once."""

import random
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from tests.tools.robustness.machine_faults import MACHINE_FAULTS, QUORATE_POWER_CUT, ROLLED_BACK
from tests.tools.robustness.moments import STEPS, list_survivor_steps
from tests.tools.robustness.seeded_cases import JITTER_S

if TYPE_CHECKING:
    from tests.tools.robustness.machine_faults import MachineFault

MACHINES, POWER = "machines", "power"  # the words that select these cases, and those of `power_cases`
SHORT_DRILL = Path(__file__).with_name("short.yaml")
RESTORE, REPLACEMENT, DRILL = OPERATIONS = ("restore", "replace-member", "drill")
ROTATION, SET_FLAGS = "rotate-certificates", "set-flags"
UNDO, ROLLBACK = "undo", "rollback"  # restores that meet an obstacle, before and at their point of no return
APPROVAL = "approval"  # the restore of a drill waits for it
HOLD, END = "hold", "end"  # moments that are no step
REPLACEMENT_STEPS = (
    *("claim", "check", "bar", "fence", "weigh", "remove", "add", "join", "swap", "start", "promote", "verify"),
    *("unbar", "release"),
)
# The steps of a drill, and those of the operation that it runs before `lift`.
SCENARIOS = {
    "quorum-loss": (("lay", APPROVAL, "lift"), STEPS),
    "member-loss": (("lay", "lift"), REPLACEMENT_STEPS),
    SHORT_DRILL.name: (("lay", "lift"), ()),
}


@dataclass(frozen=True, slots=True)
class MachineCase:
    """One fault at one step of one operation, and the temper of the operator."""

    seed: int
    fault: MachineFault
    operation: str
    scenario: str  # of a drill
    steps: tuple[str, ...]  # the fault strikes at the first; a later one stands in if that leaves no record
    later_s: float
    node: int | None  # None for all
    wiped_node: int  # whose member is replaced
    goes_back: bool  # the operator takes `rollback` where it is offered, and cancels a drill that has met the fault
    is_prepared_late: bool  # after the backup, so that only the change log has more than the images
    link: str = ""
    survivor: int | None = None  # the node whose data is restored after the others were wiped
    disks: str = ""  # the file system, if the power is cut
    control_plane: str = "none"
    is_at_place: bool = False  # if the step acts on a node, the fault strikes that one instead of `node`

    @property
    def kind(self) -> str:
        """The command of the operation."""
        return RESTORE if self.operation in (UNDO, ROLLBACK) else self.operation

    @property
    def name(self) -> str:
        return f"{self.fault.name} in {self.operation}{'' if self.survivor is None else ', from a survivor'}"

    @property
    def moment(self) -> str:
        return f"{self.scenario} at {self.steps[0]} + {self.later_s:.2f} s".strip()

    @property
    def description(self) -> str:
        where = "all nodes" if self.node is None else f"node {self.node + 1}"
        where = "the node of the step" if self.is_at_place else where
        where = "its own machine" if self.fault == QUORATE_POWER_CUT else where
        where += f" on {self.disks}" if self.disks else ""
        wiped = f", node {self.wiped_node + 1} is wiped" if self.operation == REPLACEMENT else ""
        return f"{self.name}  {self.moment}, {where}{wiped}{', going back' if self.goes_back else ''}"

    @property
    def lab_kind(self) -> str:
        return f"{POWER} {self.disks}" if self.disks else MACHINES

    @property
    def command(self) -> str:
        link = f" --link {self.link}" if self.link else ""
        source = "" if self.survivor is None else " --survivor"
        only = POWER if self.disks else MACHINES
        shape = "" if self.control_plane == "none" else f" --control-plane {self.control_plane}"
        return f"python -m tests.tools.robustness --seed {self.seed} --runs 1 --only {only}{shape}{source}{link}"


def draw_machine_case(seed: int, link: str = "", *, survivor: bool = False) -> MachineCase:
    chance = random.Random(f"{seed}/{MACHINES}")
    fault, operation = MACHINE_FAULTS[seed % len(MACHINE_FAULTS)], OPERATIONS[seed % len(OPERATIONS)]
    operation = RESTORE if survivor else operation
    scenario = chance.choices(list(SCENARIOS), (2, 1, 1))[0] if operation == DRILL else ""
    steps: tuple[str, ...] = STEPS if operation == RESTORE else REPLACEMENT_STEPS
    candidates = steps = list_survivor_steps("none") if survivor else steps
    if scenario:
        own, inner = SCENARIOS[scenario]
        steps, candidates = (*own[:-1], *inner, own[-1]), chance.choice((own, inner)) or own
    steps = steps[steps.index(chance.choice(candidates)) :]
    later_s = 0.0 if steps == ("release",) else round(chance.uniform(0, JITTER_S), 2)
    node = None if fault == ROLLED_BACK or chance.random() < 1 / 2 else chance.randrange(3)
    wiped_node, goes_back = chance.randrange(3), chance.choice((False, True))
    is_late = chance.choice((False, True))
    case = MachineCase(seed, fault, operation, scenario, steps, later_s, node, wiped_node, goes_back, is_late, link)
    return replace(case, survivor=chance.randrange(3)) if survivor else case
