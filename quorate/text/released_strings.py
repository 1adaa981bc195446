"""Read and write the sentences in which records, manifests and payloads hold a value.

Released versions have stored them, and seals cover them, so their words never change. Other modules use the values.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.etcd.data_loss import WriteLoss
from quorate.text.actor_names import NOT_PROVED, PROVING_LOGINS, Actor

REQUESTED, APPROVED, CANCELLED, BREAK_GLASS, ADOPTED = "requested", "approved", "cancelled", "break-glass", "adopted"

_ACTOR = re.compile(
    rf"(?P<name>.*?)(?: \(console, (?P<login>\w+)\))?(?: with the key (?P<key>\S+))?(?P<mark> \({NOT_PROVED}\))?",
    re.DOTALL,
)
_DECISION = re.compile(
    rf"(?P<verb>{REQUESTED}|{APPROVED}|{CANCELLED}|{BREAK_GLASS}|\w+(?= at step ))(?: at step (?P<step>\S+))?"
    r" by (?P<actor>.+?)(?: for incident (?P<incident>.+?))?(?:: (?P<reason>.+))?",
    re.DOTALL,
)
_ACCEPTANCE = " accepts that: "
_WRITE_LOSS = re.compile(r"every write (?P<extent>.+?)(?:: at most [\w .]+? of writes(?: so far)?)?", re.DOTALL)
_OPTION_SOURCE = re.compile(
    r"revision (?P<revision>\d+)|(?P<backup>\S+/\d{8}T\d{6}Z-(?P<backup_revision>\d+)[^\s,]*)"
)


@dataclass(frozen=True, slots=True)
class RecordedDecision:
    """One decision, as the result of an operation lists it."""

    verb: str  # one of the constants above, or the choice at a hold
    actor: Actor
    step: str = ""  # at which the operation was held
    incident: str = ""
    reason: str = ""


def format_actor(actor: Actor) -> str:
    login = f" (console, {actor.login})" if actor.login else ""
    key = f" with the key {actor.key}" if actor.key else ""
    return actor.name + login + key + (f" ({NOT_PROVED})" if actor.is_marked else "")


def parse_actor(text: str) -> Actor:
    parts = _ACTOR.fullmatch(text)
    assert parts is not None, "any text is at least a name"
    return Actor(parts["name"], parts["login"] or "", parts["key"] or "", is_marked=bool(parts["mark"]))


def mentions_proof(name: str) -> bool:
    """Tell whether any part of a typed name could be read as a proof in a record."""
    return bool(re.search(r"\(console,|with\s+the\s+key", name))


def mark_unproved(text: str, login: str = "") -> str:
    """Return a recorded name as people read it: with the login of its record, and marked unless it is proved."""
    return format_actor((Actor(text, login) if login else parse_actor(text)).mark_if_unproved())


def format_decision(decision: RecordedDecision) -> str:
    step = f" at step {decision.step}" if decision.step else ""
    incident = f" for incident {decision.incident}" if decision.incident else ""
    reason = f": {decision.reason}" if decision.reason else ""
    return f"{decision.verb}{step} by {format_actor(decision.actor)}{incident}{reason}"


def encode_decision(verb: str, name: str, *, login: str = "", step: str = "", reason: str = "") -> str:
    """Return a new entry for a list of decisions. It has the login only if that proves the name."""
    actor = Actor(name, login if login in PROVING_LOGINS else "")
    return format_decision(RecordedDecision(verb, actor, step, reason=reason))


def parse_decision(text: str) -> RecordedDecision | None:
    """Return None for a remark, which a list of decisions can also have."""
    if not (match := _DECISION.fullmatch(text)):
        return None
    parts = match.groupdict("")
    return RecordedDecision(actor=parse_actor(parts.pop("actor")), **parts)


def parse_decisions(texts: Iterable[str]) -> list[RecordedDecision]:
    return [decision for text in texts if (decision := parse_decision(text))]


def describe_decision(decision: RecordedDecision) -> str:
    return format_decision(replace(decision, actor=decision.actor.mark_if_unproved()))


def mark_decision(text: str) -> str:
    """Return a recorded decision as people read it: its name is marked unless it is proved."""
    return describe_decision(decision) if (decision := parse_decision(text)) else text


def format_acceptance(*, name: str, reason: str) -> str:
    """Return the finding with which a manifest records that a person has accepted a suspect backup."""
    return f"{name}{_ACCEPTANCE}{reason}"


def has_acceptance(findings: Iterable[str]) -> bool:
    return any(_ACCEPTANCE in each for each in findings)


def format_write_loss(loss: WriteLoss) -> str:
    """Return the first of the losses of a restore."""
    time = f": {loss.estimate.describe()}{' so far' * loss.is_growing}" if loss.estimate else ""
    return f"every write {loss.extent}{time}"


def parse_loss_extent(text: str) -> str:
    """Return which writes a loss is about; "" for any other loss. Its figures are rounded, so they are not read."""
    return match["extent"] if (match := _WRITE_LOSS.fullmatch(text)) else ""


def parse_option_source(what: str) -> tuple[str, int]:
    """Return the backup and the revision of a recovery option of a released version, which has no such fields."""
    match = _OPTION_SOURCE.search(what)
    return (match["backup"] or "", int(match["revision"] or match["backup_revision"])) if match else ("", 0)
