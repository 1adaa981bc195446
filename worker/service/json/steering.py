"""The JSON of the commands that steer an operation."""

from typing import Any

from quorate.advice import Advice, AdviceFormat, advise


def steering_json(operation: str, effect: str, format_advice: AdviceFormat) -> dict[str, Any]:
    """What an approval, a resolved hold or a cancel has done, and the command that follows the operation."""
    return {"operation": operation, "done": effect, "next": format_advice(advise("watch", operation))}


def approval_message_json(
    operation: str, message: str, advice: Advice, format_advice: AdviceFormat
) -> dict[str, Any]:
    """The text to sign, and the command that hands in the signature."""
    return {"operation": operation, "message": message, "next": format_advice(advice)}


def acceptance_json(operation: str, messages: list[str]) -> dict[str, Any]:
    """The regressions that a person has accepted."""
    return {"operation": operation, "accepted": messages}
