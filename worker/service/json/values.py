"""The parts that all JSON outputs share: plain values, and the `error` object."""

from typing import Any

from quorate.advice import AdviceFormat
from quorate.errors import QuorateError


def to_json_value(value: object) -> Any:
    """Convert dataclasses and models to JSON values."""
    from pydantic import TypeAdapter  # `--help` does not need pydantic

    return TypeAdapter(type(value)).dump_python(value, mode="json")


def error_json(error: QuorateError, format_advice: AdviceFormat) -> dict[str, str]:
    """Build the `error` object of the JSON output."""
    return {"kind": error.kind, "message": str(error), "next": format_advice(error.advice)}
