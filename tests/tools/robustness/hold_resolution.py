"""What a person does about an operation that does not go on by itself."""

from typing import TYPE_CHECKING

from tests.tools.robustness.checker import FAILED, HELD
from tests.tools.robustness.restore import END_S

if TYPE_CHECKING:
    from tests.tools.robustness.restore import Restore

Ends = tuple[str, ...]
SURVIVOR_HOLDS_MAX = 4  # one fault can fail the steps of both joins


def resolve_hold(restore: Restore, way: str) -> tuple[Ends, Ends]:
    """Resolve as a tired person would: the wanted choice if it is offered, else a retry, then an abort."""
    ends: list[str] = []
    wrong: list[str] = []
    for holds_left in reversed(range(1 + (SURVIVOR_HOLDS_MAX if restore.survivor else 1))):
        verb, way = (way, "") if way in restore.told.offered else ("retry", way)
        verb = verb if holds_left else "abort"
        verdict = restore.verdict()
        ends.append(verdict.end)
        wrong += verdict.wrong
        restore.command(verb)
        if verb in {"retry", "skip"}:
            restore.command("watch", "--wait-timeout", f"{END_S}s")
        if restore.told.outcome != HELD:
            return tuple(ends), tuple(wrong)
    verdict = restore.verdict()
    if restore.survivor:
        wrong.append("the fault is over, and the choices of the holds do not end the restore")
    return (*ends, "aborted" if verdict.end != FAILED else FAILED), (*wrong, *verdict.wrong)
