"""Describe why an API server has rejected a write, without the values that its answer may quote."""

import json

INVALID = 422
ADDRESS_TAKEN = "its port or address is taken, or is outside the cluster's range"
ADDRESS_PHRASES = ("already allocated", "failed to allocate", "not in the valid range")
WEBHOOK_DENIAL = "denied the request"
DENIALS = (WEBHOOK_DENIAL, "denied request")  # of a webhook and of an admission policy; their own text follows
VALUE_RESOURCES = ("/secrets", "/configmaps")
MESSAGE_CHARACTERS = 300


def describe_rejection(path: str, status: int, answer: str) -> str:
    """Return the server's reason. Of an invalid object, it has only the names of the fields."""
    try:
        body = json.loads(answer)
        message = str(body["message"])
        fields = sorted({each.get("field") or "?" for each in (body.get("details") or {}).get("causes") or ()})
    except ValueError, LookupError, TypeError, AttributeError:
        return f"the API server answers with status {status}"
    if "/services" in path and any(phrase in message for phrase in ADDRESS_PHRASES):
        return ADDRESS_TAKEN
    if any(each in message for each in DENIALS) and any(resource in path for resource in VALUE_RESOURCES):
        return cut_after_denial(message)[:MESSAGE_CHARACTERS]
    if status == INVALID and WEBHOOK_DENIAL not in message:
        return f"the API server calls it invalid: {', '.join(fields) or 'no field is named'}"[:MESSAGE_CHARACTERS]
    return message[:MESSAGE_CHARACTERS]


def cut_after_denial(message: str) -> str:
    """Drop the own text of a webhook or an admission policy, which may quote any value of the object."""
    return message[: min((message.index(each) + len(each) for each in DENIALS if each in message), default=None)]
