"""The audit trail of an operation in words."""

from datetime import datetime
from typing import Any, NamedTuple

from quorate.common.actor_names import Actor
from quorate.common.quantities import format_seconds
from quorate.common.released_strings import format_actor, mark_unproved
from worker.service.records.audit_trail import TrailVerification

AUDIT_HEADINGS = ("Time", "Actor", "Place", "Step", "Exit", "Took", "What")


class AuditRow(NamedTuple):
    """One action and its outcome, with a text for each of AUDIT_HEADINGS."""

    time: str
    actor: str
    place: str
    step: str
    exit: str
    took: str
    what: str

    @property
    def has_failed(self) -> bool:
        """As in a report, an action without a recorded end counts as failed."""
        return self.exit not in {"", "0", "not run"}


def describe_intact_trail(verification: TrailVerification) -> str:
    size = f"{verification.record_count} records in {len(verification.record.chains)} chain(s)"
    state = (
        "sealed: the operation has ended" if verification.is_sealed else "not sealed yet: the record has no outcome"
    )
    notes = (
        f". The last line of {name} is unfinished, as after a power cut, and counts as no record"
        for name in verification.unfinished_chains
    )
    return f"{size}, {state}{''.join(notes)}"


def build_audit_rows(records: list[dict[str, Any]], command_width: int = 0) -> list[AuditRow]:
    """Build one row for each action and its outcome, the oldest first. A width of 0 cuts no command."""
    outcomes = {(each["chain"], each.get("of")): each for each in records if each.get("event") == "outcome"}
    rows = []
    for each in records:
        if each.get("event") == "outcome":
            continue
        outcome = outcomes.get((each["chain"], each["seq"]), {})
        duration = (
            format_seconds(outcome["duration_s"]) if "duration_s" in outcome else format_action_time(each, outcome)
        )
        rows.append(
            AuditRow(
                each["time"][:23],
                format_person(each),
                str(each.get("place", "")),
                str(each.get("step", "")),
                format_exit(each, outcome),
                duration,
                format_action(each, outcome, command_width),
            )
        )
    return rows


def format_person(record: dict[str, Any]) -> str:
    """Name who has acted. A signature proves the owner of its key, and not the name under which it was sent."""
    signed, login = record.get("signed_approval"), str(record.get("login", ""))
    if isinstance(signed, dict):
        return format_actor(Actor(str(signed.get("principal", "")), login))
    return mark_unproved(str(record.get("actor", "")), login)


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
    except KeyError, ValueError, TypeError:
        return ""


def format_action(record: dict[str, Any], outcome: dict[str, Any], width: int) -> str:
    if record.get("event") != "intent":
        return f"({record.get('event')})"
    argv = " ".join(map(str, record.get("argv", [])))
    command = argv[: width - 1] + "…" if 0 < width < len(argv) else argv
    text = f"{command}  {outcome['error']}" if "error" in outcome else command
    return " ".join(text.split())
