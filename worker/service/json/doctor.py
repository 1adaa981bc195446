"""The answer of `quorate doctor`."""

from collections.abc import Sequence

from quorate.advice import Advice
from worker.service.answer import Answer
from worker.service.doctor.check import DoctorCheck, InventoryLine


class CheckAnswer(Answer):
    id: str
    """A fixed name for the kind of check."""
    about: str
    """What was checked, such as a node, a store or a file."""
    ok: bool
    """False if the check fails."""
    said: str
    """What the check has found, as a sentence for a person."""
    next: Advice
    """The command or the edit that solves the problem."""
    unreachable: bool
    """True if the check fails because something does not answer."""
    note: bool
    """True if the check passes but shows a risk, such as a protection that is off."""
    warning: bool
    """True if the check passes, but you should act on it. `note` is then true too."""
    add: Sequence[InventoryLine]
    """The lines to add to the inventory. Each object has the `line`, and the place that it belongs `under`."""


class DoctorAnswer(Answer, heading="quorate doctor"):
    ok: bool
    """True if no check fails."""
    checks: Sequence[CheckAnswer]
    """One object for each check."""


def build_doctor_answer(checks: Sequence[DoctorCheck]) -> DoctorAnswer:
    return DoctorAnswer(
        ok=all(check.ok for check in checks),
        checks=[
            CheckAnswer(
                id=check.id,
                about=check.subject,
                ok=check.ok,
                said=check.evidence,
                next=check.advice,
                unreachable=check.is_unreachable,
                note=check.is_note,
                warning=check.is_warning,
                add=check.additions,
            )
            for check in checks
        ],
    )
