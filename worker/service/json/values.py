"""The parts that JSON outputs share: plain values, the `error` object, the end of a dry run, and a moment."""

from datetime import UTC, datetime
from functools import cache
from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat
from quorate.errors import QuorateError

if TYPE_CHECKING:
    from pydantic import TypeAdapter

    from quorate.continuous.changes import Moment


def to_json_value(value: object) -> Any:
    """Convert dataclasses and models to JSON values."""
    kind: type = type(value)
    return get_json_adapter(kind).dump_python(value, mode="json")


@cache
def get_json_adapter(kind: type) -> TypeAdapter[Any]:
    from pydantic import TypeAdapter  # `--help` does not need pydantic

    return TypeAdapter(kind)


def error_json(error: QuorateError, format_advice: AdviceFormat) -> dict[str, str]:
    """Build the `error` object of the JSON output."""
    return {"kind": error.kind, "message": str(error), "next": format_advice(error.advice)}


def success_json(fields: dict[str, Any], **more_fields: object) -> dict[str, Any]:
    """Complete the fields of a command that has ended without an error."""
    return {**fields, **more_fields, "error": None}


def dry_run_json(fields: dict[str, Any], plan: dict[str, Any], next_line: str) -> dict[str, Any]:
    """Complete the fields of a dry run whose plan no gate refuses."""
    return success_json(fields, outcome="planned", plan=plan, next=next_line)


def moment_json(moment: Moment | None) -> dict[str, Any] | None:
    if moment is None:
        return None
    return {
        "backup": moment.backup,
        "revision": moment.revision,
        "chain": moment.chain,
        "chain_hash": moment.chain_hash,
        "not_before": datetime.fromtimestamp(moment.not_before, UTC).isoformat(),
        "not_after": datetime.fromtimestamp(moment.not_after, UTC).isoformat(),
    }
