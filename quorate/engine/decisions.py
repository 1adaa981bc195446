"""A person's decision about an operation that has begun: a choice at a hold, or a cancel."""

from dataclasses import dataclass

from quorate.engine.operation import Hold
from quorate.engine.plan import HoldChoice


@dataclass(frozen=True, slots=True)
class Decision:
    """One decision, as the audit trail records it."""

    operation: str
    cluster: str
    verb: str  # `cancel`, or a `HoldChoice`
    actor: str
    login: str  # how the actor had logged in to the console; "" at a terminal
    at: float  # when the operation accepted it
    arguments: tuple[str, ...] = ()


def build_reason_option(reason: str) -> tuple[str, ...]:
    return ("--reason", reason) if reason else ()


def describe_consequence(choice: HoldChoice, hold: Hold) -> str:
    """Say what follows from a choice. The terminal and the console show the same words."""
    match choice:
        case HoldChoice.RETRY if hold.is_undoing:
            return "Quorate tries the undo of this step again, and then undoes the earlier steps."
        case HoldChoice.RETRY:
            return "Quorate runs the step again, and continues. If the step fails again, the operation is held again."
        case HoldChoice.SKIP:
            return "Quorate continues without this step. What the step has not done is left to you."
        case HoldChoice.ROLLBACK:
            return "Quorate undoes every step. The cluster returns to its earlier state, with the faults it had then."
        case HoldChoice.ABORT:
            return "Quorate ends the operation and undoes nothing. Nodes stay claimed; what is stopped stays stopped."
