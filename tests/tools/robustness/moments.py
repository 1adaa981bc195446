"""When a fault strikes: at a step, as the audit trail shows it while it grows, or at any instant."""

import json
import time
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

POLL_S = 0.005
COUNTED = ("call", "late-call", "called", "rename")  # of one node: `tests.tools.robustness.traps`
STEPS = ("claim", "stage", "compare", "bar", "fence", "swap", "start", "verify", "admit", "unbar", "release")
OF_SHAPE = {  # of a lab, by its control plane
    "none": STEPS,
    "systemd": (*STEPS[:4], "fence-api", *STEPS[4:9], "start-api", "verify-api", *STEPS[9:]),
    "k3s": (
        *("claim", "equip", "bootstrap", "stage", "compare", "bar", "fence", "swap", "set-aside"),
        *("start", "verify", "admit", "verify-api", "unequip", "unbar", "release"),
    ),
}
NOTING = ("list", "differ")  # came later; to draw from them too would change what older seeds mean
ONLY_LOOKING = ("compare", "ready", "agree")  # these steps may have no other record than their looks
ONE_PLACE = ("bootstrap", "compare", "verify", "verify-api", *NOTING)
JOINERS = (2, 3)  # after the first member, 1. A step of a joining member has this number in place of its name.
BESIDE = {"ask": "bar", "logs": "stage"}  # these steps begin with another one
# Without a quorum, this step leaves no record. It is taken to have begun when the step before it has become quiet.
UNRECORDED, QUIET_S = "differ", 0.2


def list_survivor_steps(control_plane: str) -> tuple[str, ...]:
    """List the steps of a restore that starts the survivor first, in their order."""

    def with_api(*steps: str) -> tuple[str, ...]:
        return () if control_plane == "none" else steps

    join = ("add", "join", "swap", "start", "promote", *with_api("start-api"), "unbar")
    return (
        *("claim", "bar", "ask", *with_api("fence-api"), "fence", "stage", "logs", "swap", "start", "verify"),
        *("admit", *with_api("start-api", "ready")),
        *(f"check:{number}" for number in JOINERS),
        *(f"{step}:{number}" for number in JOINERS for step in join),
        *("agree", *with_api("verify-api"), "differ", "unbar", "release"),
    )


def number_steps(keys: Sequence[str]) -> list[str]:
    """Replace the names in the keys of a plan by the order of the joins."""
    names = list(dict.fromkeys(key.partition(":")[2] for key in keys if key.startswith("add:")))
    parts = (key.partition(":") for key in keys)
    return [
        f"{step}:{JOINERS[names.index(name)]}" if name in names else f"{step}{colon}{name}"
        for step, colon, name in parts
    ]


@dataclass(frozen=True, slots=True)
class Moment:
    """`in` a step: it has begun to act; `after`: as far as one can see it is over; neither: since the beginning.

    Or the command or rename with a number, which waits for what is done to it.
    """

    when: str
    step: str
    later_s: float
    number: int = 0

    def __str__(self) -> str:
        if self.number:
            return f"{self.when} {self.number}"
        return f"{self.when} {self.step} + {self.later_s:.2f} s".strip() if self.step else f"{self.later_s:.2f} s"


@dataclass(slots=True)
class Trail:
    """The records of the one operation that was not there before."""

    operations: Path
    known: frozenset[str]
    kind: str = "restore"
    operation: str = ""
    read: dict[Path, int] = field(default_factory=dict)
    records: list[dict[str, Any]] = field(default_factory=list)
    plan: dict[str, Any] = field(default_factory=dict)  # what was chosen
    grown_at: float = 0.0

    def follow(self) -> None:
        """A line that is only half there is left for the next time."""
        new = sorted(path.name for path in self.operations.glob(f"{self.kind}-*") if path.name not in self.known)
        self.operation = new[0] if new else ""
        for path in (self.operations / self.operation / "audit").glob("*.jsonl") if new else ():
            with path.open("rb") as file:
                file.seek(self.read.get(path, 0))
                whole = file.read().rpartition(b"\n")[0]
            if whole:
                self.grown_at = time.monotonic()
                self.read[path] = self.read.get(path, 0) + len(whole) + 1
                self.records += [{**json.loads(line), "chain": path.name} for line in whole.splitlines()]

    def begun(self) -> tuple[dict[str, Any], ...]:
        """Every act that it was about to carry out; a look changes nothing."""
        return tuple(each for each in self.records if each["event"] == "intent" and each["argv"] != ["look"])

    def reached(self, moment: Moment, nodes: int) -> bool:
        self.follow()
        if not moment.step:
            return bool(self.operation)
        if self.read_plan().get("first_member") or (moment.step == UNRECORDED and "list" not in self.list_steps()):
            return self.has_reached_in_order(moment)
        intents = [each for each in self.records if each["event"] == "intent" and each["step"] == moment.step]
        if moment.when == "in":
            return any(each["argv"] != ["look"] or moment.step in ONLY_LOOKING for each in intents)
        places = {each["place"] for each in intents}
        enough = 1 if moment.step in ONE_PLACE else nodes
        return len(places) >= enough and all(self.over(each) for each in intents)

    def has_reached_in_order(self, moment: Moment) -> bool:
        """Follow a plan whose steps run on different numbers of nodes. A step is over when a later one has begun."""
        names = self.list_steps()
        if moment.step not in names:
            return False
        steps, at = self.plan["steps"], names.index(moment.step)
        intents = [each for each in self.records if each["event"] == "intent"]
        if moment.when == "after":
            later = dropwhile(lambda step: step.get("is_beside"), steps[at + 1 :])
            return not {step["key"] for step in later}.isdisjoint(each["step"] for each in intents)
        if moment.step == UNRECORDED:
            earlier = [each for each in intents if each["step"] == steps[at - 1]["key"]]
            return bool(earlier) and all(map(self.over, earlier)) and time.monotonic() - self.grown_at > QUIET_S
        key, counts_looks = BESIDE.get(moment.step, steps[at]["key"]), moment.step in (*ONLY_LOOKING, *BESIDE)
        return any(each["step"] == key and (counts_looks or each["argv"] != ["look"]) for each in intents)

    def list_steps(self) -> list[str]:
        return number_steps([step["key"] for step in self.read_plan().get("steps", ())])

    def read_plan(self) -> dict[str, Any]:
        if self.operation and not self.plan:
            with suppress(FileNotFoundError, ValueError):  # it is not written yet
                self.plan = json.loads((self.operations / self.operation / "plan.json").read_text())["chosen"]
        return self.plan

    def has_plan(self) -> bool:
        return bool(self.operation) and any((self.operations / self.operation).glob("plan*.json"))

    def has_ended(self) -> bool:
        """Tell whether the operation has its outcome. Its command runs a moment longer."""
        return bool(self.operation) and any((self.operations / self.operation).glob("outcome*.json"))

    def over(self, intent: dict[str, Any]) -> bool:
        return any(
            each["event"] == "outcome" and (each["chain"], each["of"]) == (intent["chain"], intent["seq"])
            for each in self.records
        )
