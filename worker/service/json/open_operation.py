"""The JSON of an open operation: what it waits for, its steps, and the commands that steer it."""

from typing import TYPE_CHECKING, Any

from quorate.advice import Advice, AdviceFormat, advise
from quorate.runbooks import get_runbook
from quorate.text.times import format_iso_time
from worker.service.json.values import to_json_value
from worker.service.operations.open_operation import advise_approval, find_running_step, get_awaited_answer

if TYPE_CHECKING:
    from quorate.engine.operation import AwaitedApproval
    from worker.runtime.operations_client import OperationStatus

NO_ATTEMPT = dict.fromkeys(("attempt", "last_error", "next_attempt"))


def open_operation_json(status: OperationStatus, format_advice: AdviceFormat) -> dict[str, Any]:
    """The fields of a running operation, in addition to its `state`. A drill shows those of its child."""
    active = status.child or status
    awaiting = active.awaiting
    return {
        "waits_for": get_awaited_answer(status) or None,
        "approval": approval_json(awaiting, active.run.operation, format_advice) if awaiting else None,
        "attempts": attempts_json(active),
    }


def approval_json(awaiting: AwaitedApproval, operation: str, format_advice: AdviceFormat) -> dict[str, Any]:
    """The approval that an operation waits for."""
    from quorate.engine.approval import format_expiry  # it would delay the start of an operation

    return {
        "digest": awaiting.digest,
        "until": format_expiry(awaiting.until),
        "people": awaiting.people,
        "approved_by": list(awaiting.approved_by),
        "approvers": list(awaiting.remaining_approvers),
        "signed": bool(awaiting.signers),
        "reason": awaiting.reason or None,
        "command": format_advice(advise_approval(awaiting, operation)),
    }


def unknown_result_json(operation: str | None) -> dict[str, Any]:
    """The fields of a result, for an operation of any kind that has given none."""
    return {**get_runbook("restore").build_empty_result(), "steps": [], "operation": operation}


def held_json(status: OperationStatus) -> dict[str, Any]:
    """The fields that a held operation has in place of a result."""
    return {"outcome": "held", "steps": steps_json(status), "where": list(status.hold.where) if status.hold else []}


def steps_json(status: OperationStatus) -> list[dict[str, Any]]:
    """The steps so far. A running step has its attempt."""
    attempts = {(each.pop("step"), each.pop("host")): each for each in attempts_json(status)}
    steps = status.progress.steps if status.progress else ()
    return [{**to_json_value(step), **attempts.get((step.id, step.host), NO_ATTEMPT)} for step in steps]


def attempts_json(status: OperationStatus) -> list[dict[str, Any]]:
    """The running steps: the attempt, why the last one failed, and when the next one begins."""
    return [
        {
            "step": find_running_step(status, each),
            "host": each.place,
            "attempt": each.attempt,
            "last_error": each.failure or None,
            "next_attempt": format_iso_time(each.next_attempt_at) if each.next_attempt_at else None,
        }
        for each in status.activities
    ]


def steering_json(operation: str, effect: str, format_advice: AdviceFormat) -> dict[str, Any]:
    """The result of an approval, a resolved hold or a cancel, and the command that follows the operation."""
    return {"operation": operation, "done": effect, "next": format_advice(advise("watch", operation))}


def approval_message_json(
    operation: str, message: str, advice: Advice, format_advice: AdviceFormat
) -> dict[str, Any]:
    """The text to sign, and the command that hands in the signature."""
    return {"operation": operation, "message": message, "next": format_advice(advice)}


def acceptance_json(operation: str, messages: list[str]) -> dict[str, Any]:
    """The regressions that a person has accepted."""
    return {"operation": operation, "accepted": messages}
