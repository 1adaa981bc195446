"""Render the audit trail of an operation, and the result of its verification."""

from datetime import datetime
from typing import Any

from quorate.text.quantities import format_seconds
from worker.cli.views.format import TextColours, format_table
from worker.service.audit_trail import TrailVerification, parse_audit_records
from worker.state.operation_record import OperationRecord

ARGV_SHOWN = 100


def render_trail(record: OperationRecord) -> str:
    return format_table(build_audit_rows(parse_audit_records(record)))


def render_intact_trail(verification: TrailVerification, paint: TextColours) -> str:
    record = verification.record
    seal = (
        "sealed: the operation has ended"
        if verification.is_sealed
        else "not sealed yet: missing last lines cannot be detected"
    )
    size = f"{verification.record_count} records in {len(record.chains)} chain(s)"
    return f"{paint.colour_state('OK')}  {size}, {seal}\n  {record.location}"


def build_audit_rows(records: list[dict[str, Any]]) -> list[list[str]]:
    """Build one row for each action and its outcome, in the order in which they began."""

    outcomes = {(each["chain"], each.get("of")): each for each in records if each.get("event") == "outcome"}
    rows = [["TIME", "ACTOR", "PLACE", "STEP", "EXIT", "TOOK", "WHAT"]]
    for each in records:
        if each.get("event") == "outcome":
            continue
        outcome = outcomes.get((each["chain"], each["seq"]), {})
        duration = (
            format_seconds(outcome["duration_s"]) if "duration_s" in outcome else format_action_time(each, outcome)
        )
        rows.append(
            [
                each["time"][:23],
                str(each.get("actor", "")),
                str(each.get("place", "")),
                str(each.get("step", "")),
                format_exit(each, outcome),
                duration,
                format_action(each, outcome),
            ]
        )
    return rows


def format_exit(record: dict[str, Any], outcome: dict[str, Any]) -> str:
    if record.get("event") != "intent":
        return ""
    if not outcome:
        return "?"  # the process died before it recorded the outcome
    if "error" in outcome:
        return "error"
    return "not run" if outcome.get("exit") is None else str(outcome["exit"])


def format_action_time(record: dict[str, Any], outcome: dict[str, Any]) -> str:

    if not outcome:
        return ""
    try:
        return format_seconds(
            (datetime.fromisoformat(outcome["time"]) - datetime.fromisoformat(record["time"])).total_seconds()
        )
    except (KeyError, ValueError, TypeError):
        return ""


def format_action(record: dict[str, Any], outcome: dict[str, Any]) -> str:
    if record.get("event") != "intent":
        return f"({record.get('event')})"
    argv = " ".join(map(str, record.get("argv", [])))
    command = argv if len(argv) <= ARGV_SHOWN else argv[: ARGV_SHOWN - 1] + "…"
    text = f"{command}  {outcome['error']}" if "error" in outcome else command
    return " ".join(text.split())
