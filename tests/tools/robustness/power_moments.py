"""When the power is cut: at the first act of a step. Before that, a step may only look and wait for many seconds."""

import time
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from tests.tools.robustness.machine_cases import APPROVAL, END, RESTORE, ROTATION, SET_FLAGS
from tests.tools.robustness.moments import ONLY_LOOKING, QUIET_S, number_steps

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.tools.robustness.moments import Trail

# These steps may leave no record. They have begun when the step before them has become quiet.
UNRECORDED = {RESTORE: ("list", "differ", "verify-api"), ROTATION: ("check",), SET_FLAGS: ("backup-again",)}


def find_cut(steps: Sequence[str], trails: Sequence[Trail]) -> tuple[str, str] | None:
    """Return the first of the steps that has begun, and its place. The first trail is that of the typed operation."""
    begun: dict[str, str] = {}
    for trail in trails:
        trail.follow()
        begun |= dict(reversed(list(list_begun_steps(trail))))
    if trails[0].has_ended():
        begun[END] = ""
    return next(((step, begun[step]) for step in steps if step in begun), None)


def list_begun_steps(trail: Trail) -> Iterator[tuple[str, str]]:
    """Yield the name and the place of each step that acts. A further turn of a step may be its undo."""
    keys = [step["key"] for step in trail.read_plan().get("steps", ())]
    names = dict(zip(keys, name_steps(keys, trail.kind), strict=True))
    intents = [each for each in trail.records if each["event"] == "intent" and each["step"] != APPROVAL]
    first_turns: dict[str, Any] = {}
    for each in sorted(intents, key=lambda each: each.get("turn", 0)):
        name, turn = names.get(each["step"], each["step"]), each.get("turn")
        is_undo = first_turns.setdefault(name, turn) != turn and trail.kind == RESTORE
        if each["argv"] != ["look"] or name in ONLY_LOOKING:
            yield from ((step, each["place"]) for step in (name, f"undo-{name}")[: 1 + is_undo])
    is_quiet = time.monotonic() - trail.grown_at > QUIET_S
    for earlier, key in pairwise(keys):
        acts = [each for each in trail.begun() if each["step"] == earlier]
        if (
            key.partition(":")[0] in UNRECORDED.get(trail.kind, ())
            and is_quiet
            and acts
            and all(map(trail.over, acts))
        ):
            yield names[key], acts[-1]["place"]
    if trail.kind == RESTORE and keys:
        yield APPROVAL, ""


def name_steps(keys: Sequence[str], kind: str) -> list[str]:
    """Replace the names of members in the keys of a plan by numbers."""
    if kind not in (ROTATION, SET_FLAGS):
        return number_steps(keys)
    parts = [key.partition(":") for key in keys]
    members = list(dict.fromkeys(member for _, _, member in parts if member))
    return [f"{step}:{members.index(member) + 1}" if member else step for step, _, member in parts]
