"""Sequences of steps: which steps are possible one after another, how a seed draws them, and how they are written.

`backup`, `maintain`, `certificates`, `authority`, `upgrade` and `set-flags` run that operation. The other steps are:

- `scale:SIZE`: two members join, or the two oldest leave.
- `migrate:N`, `lose-member:N`: a free machine replaces the Nth oldest member, or that member is wiped.
- `lose-quorum:backup`, `lose-quorum:member`: all members are wiped, or with `member` a majority.
- `corrupt:all`, `corrupt:majority`: the databases of these members are overwritten, and their start fails.
- `pair:learner+wiped`: two of `PAIRED_FAULTS` at once. The advice has to mend both without a restore.
- `two-faults:daemon`: a majority is wiped while the daemon is dead. With `corrupt` instead, one member is wiped and
  the rest of a majority is corrupt.
- `empty-machine:member`: Quorate's machine is lost, and a majority is wiped. With `file` instead, all members are
  wiped, and a node has a snapshot of `etcdctl` or K3s.
- `machines:SEED`: the case of `make robustness ONLY=machines` with that seed.
- `restore:N`: the backup of step N is restored over the serving cluster. Step 0 is the new lab.
- `moment`: a revision that no backup has is restored.
- `deletion`: a new namespace is deleted, and `undelete --on-member` has to bring it back from the change log.
- `lose-site`: all machines are lost, and the cluster is restored onto new ones.
- `edit:schedule`, `edit:recipient`: the inventory changes, and no command tells the daemon.
- `restart:stop`, `restart:kill`: the daemon and its Temporal server are stopped or killed, and started again.
"""

import random
from dataclasses import dataclass, replace
from functools import reduce
from itertools import combinations
from typing import TYPE_CHECKING

from tests.tools.robustness.machine_cases import MACHINES
from tests.tools.robustness.machine_faults import MACHINE_FAULTS
from tests.tools.year.labs import INSTALLED_LABS, LABS, MEMBERS, SPARES, count_fixed_members

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

LENGTH = 18
KINDS = (
    "backup",
    "maintain",
    "certificates",
    "authority",
    "upgrade",
    "set-flags",
    "scale",
    "migrate",
    "lose-member",
    "lose-quorum",
    "edit",
    "restart",
    "restore",
    "moment",
    "deletion",
    "lose-site",
)
INCIDENTS = ("empty-machine", "corrupt", "two-faults", "pair")  # they follow the drawn kinds
# No pair of these needs a restore. One that needs a working cluster stands before those that stop it.
PAIRED_FAULTS = ("learner", "old-revisions-fill-quota", "leftover-alarm", "stopped", "wiped")
PAIRS = tuple(map("+".join, combinations(PAIRED_FAULTS, 2)))
LEFT_TO_K3S = ("certificates", "authority", "upgrade", "scale", "migrate")  # Quorate refuses them there
MACHINE_SEEDS = range(1, 1000)
SHOWN_STEPS = 25
LOG_KINDS = ("moment", "deletion", MACHINES)  # they need continuous backup
CHOICES = {"edit": ("schedule", "recipient"), "restart": ("stop", "kill")}


class SequenceError(ValueError):
    """A given sequence has a step that does not exist, or is not possible in its place."""


@dataclass(frozen=True, slots=True)
class Step:
    """One operation or fault. The docstring of this module says what the argument of each kind means."""

    kind: str
    argument: str = ""

    def __str__(self) -> str:
        return f"{self.kind}:{self.argument}" if self.argument else self.kind


@dataclass(frozen=True, slots=True)
class Situation:
    """The state that decides which steps are possible next."""

    lab: str
    steps_done: int = 0
    members: int = MEMBERS
    upgraded: bool = False
    site_lost_at: int = 0  # the number of that step; earlier backups are those of another cluster
    machine_lost_at: int = 0  # likewise: the former installation has no record of that restore

    def list_steps(self, kind: str) -> list[Step]:
        """List the steps of one kind that are possible now."""
        return [Step(kind, str(argument)) for argument in self._list_arguments(kind)]

    def _list_arguments(self, kind: str) -> Iterable[object]:
        if kind not in (*list_kinds(self.lab), *INCIDENTS, MACHINES):
            return ()
        positions, fixed = range(1, self.members + 1), count_fixed_members(LABS[self.lab][1])
        by_kind: dict[str, Iterable[object]] = {
            **CHOICES,
            "upgrade": () if self.upgraded else ("",),
            "scale": [size for size in (self.members - 2, self.members + 2) if 1 <= size <= MEMBERS + SPARES],
            "migrate": positions[fixed:] if self.members < MEMBERS + SPARES else (),
            "lose-member": positions if self.members > 1 else (),
            "lose-quorum": ("backup", "member") if self.members > 1 else ("backup",),
            "empty-machine": ("file", "member") if self.members > 1 else ("file",),
            "corrupt": ("all", "majority") if self.members > 1 else ("all",),
            "two-faults": ("daemon", "corrupt") if self.members > 1 else (),
            "pair": PAIRS if self.members >= MEMBERS and self.lab != "k3s" else (),
            "restore": range(max(self.site_lost_at, self.machine_lost_at), self.steps_done + 1),
            MACHINES: MACHINE_SEEDS if self.members >= MEMBERS and self.lab != "k3s" else (),
            "lose-site": () if self.site_lost_at else ("",),
            "deletion": ("",) if self.members >= MEMBERS else (),
        }
        return by_kind.get(kind, ("",))

    def apply_step(self, step: Step) -> Situation:
        return replace(
            self,
            steps_done=self.steps_done + 1,
            members=int(step.argument) if step.kind == "scale" else self.members,
            upgraded=self.upgraded or step.kind == "upgrade",
            site_lost_at=self.steps_done + 1 if step.kind == "lose-site" else self.site_lost_at,
            machine_lost_at=self.steps_done + 1 if step.kind == "empty-machine" else self.machine_lost_at,
        )


def list_kinds(lab: str) -> tuple[str, ...]:
    """List the kinds of a lab. A deletion is undone on a member's node, which needs an API server there."""
    if lab == "k3s":
        return tuple(kind for kind in KINDS if kind not in LEFT_TO_K3S)
    is_possible = {"deletion": LABS[lab][1] in ("static-pods", "systemd"), "lose-site": lab in INSTALLED_LABS}
    return tuple(kind for kind in KINDS if is_possible.get(kind, True))


def draw_sequence(lab: str, seed: int, length: int = LENGTH) -> tuple[Step, ...]:
    """Draw steps that are possible one after another. A sequence of 16 or more has every kind of its lab."""
    chance = random.Random(f"{lab} {seed}")
    while len(steps := tuple(draw_steps(lab, draw_kinds(list_kinds(lab), chance, length), chance))) < length:
        continue
    return steps


def draw_year(lab: str, seed: int, length: int = LENGTH) -> tuple[Step, ...]:
    """Draw a sequence. A whole one ends with each incident and each fault of machines, on three members or more."""
    steps = draw_sequence(lab, seed, length)
    if length < LENGTH:
        return steps
    if reduce(Situation.apply_step, steps, Situation(lab)).members < MEMBERS:
        steps += (Step("scale", str(MEMBERS)),)
    chance = random.Random(f"{lab} {seed} incidents")
    incidents = draw_steps(lab, (*chance.sample(INCIDENTS[:-1], len(INCIDENTS) - 1), INCIDENTS[-1]), chance)
    return (*steps, *incidents, *draw_machine_steps(lab, seed))


def draw_machine_steps(lab: str, seed: int) -> tuple[Step, ...]:
    """Draw each fault of machines once, in all three operations. Three seeds in a row have every pair."""
    possible, count = Situation(lab).list_steps(MACHINES), len(MACHINE_FAULTS)
    first = (seed - 1) % (len(MACHINE_SEEDS) // count) * count
    return tuple(possible[first : first + count])


def draw_kinds(possible: tuple[str, ...], chance: random.Random, length: int) -> list[str]:
    """Draw every kind once, then a second restore and a second scaling, since those depend most on the past."""
    if length <= len(possible):
        return chance.sample(possible, length)
    repeatable = [kind for kind in possible if kind not in {"upgrade", "lose-site"}]
    second = [kind for kind in ("restore", "scale") if kind in possible]
    kinds = [*possible, *second, *chance.choices(repeatable, k=length)][:length]
    return chance.sample(kinds, length)


def draw_steps(lab: str, kinds: Iterable[str], chance: random.Random) -> Iterator[Step]:
    """Draw a step of each kind, up to the first kind that is not possible in its place."""
    situation = Situation(lab)
    for kind in kinds:
        if not (possible := situation.list_steps(kind)):
            return
        yield (step := chance.choice(possible))
        situation = situation.apply_step(step)


def format_sequence(steps: Iterable[Step]) -> str:
    return ",".join(map(str, steps))


def parse_sequence(lab: str, text: str) -> tuple[Step, ...]:
    """Parse what `format_sequence` writes. SequenceError names the first step that is not possible."""
    situation, steps = Situation(lab), []
    for number, word in enumerate(text.split(","), 1):
        kind, _, argument = word.strip().partition(":")
        if kind not in (kinds := (*KINDS, *INCIDENTS, MACHINES)):
            raise SequenceError(f"step {number}, {word!r}, is of no known kind; there are {', '.join(kinds)}")
        if (step := Step(kind, argument)) not in (possible := situation.list_steps(kind)):
            shown = possible if len(possible) <= SHOWN_STEPS else [f"{possible[0]} to {possible[-1]}"]
            instead = f"possible are {', '.join(map(str, shown))}" if possible else f"no {kind} is"
            raise SequenceError(f"step {number}, {step}, is not possible in its place; {instead}")
        steps.append(step)
        situation = situation.apply_step(step)
    return tuple(steps)
