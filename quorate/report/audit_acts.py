"""Read the acts of an audit trail: what was done, where, when, and how it ended."""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from quorate.common.audit import mask_secrets


@dataclass(frozen=True, slots=True)
class RecordedAct:
    """One act; `until` is None if its end was not recorded."""

    at: float
    until: float | None
    actor: str
    place: str
    step: str
    argv: tuple[str, ...]
    attempt: int = 0
    exit: int | None = None
    error: str = ""
    duration_s: float | None = None
    tail: str = ""
    login: str = ""

    @property
    def done(self) -> bool:
        return self.exit == 0

    @property
    def ending(self) -> str:
        """The exit code, or a word if there is none."""
        if self.until is None:
            return "?"
        if self.error:
            return "error"
        return "not run" if self.exit is None else str(self.exit)


@dataclass(frozen=True, slots=True)
class StepSpan:
    """All acts of one step on all nodes, from the first to the last."""

    step: str
    since: float
    until: float
    places: tuple[str, ...]
    failed: int


def read_audit_records(chains: Mapping[str, Iterable[str]]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Read all valid records by chain; `quorate.common.audit.find_broken_records` reports the others."""
    for chain, lines in sorted(chains.items()):
        for line in lines:
            try:
                data = json.loads(line)
            except ValueError:
                continue
            if isinstance(data, dict):
                yield chain, data


def read_recorded_acts(chains: Mapping[str, Iterable[str]]) -> tuple[RecordedAct, ...]:
    """Return the acts in the order in which they began."""
    all_of = list(read_audit_records(chains))
    ends = {(chain, each.get("of")): each for chain, each in all_of if each.get("event") == "outcome"}
    begun = [
        build_recorded_act(each, ends.get((chain, each.get("seq")), {}))
        for chain, each in all_of
        if each.get("event") == "intent"
    ]
    return tuple(sorted(begun, key=lambda act: act.at))


def build_recorded_act(intent: Mapping[str, Any], end: Mapping[str, Any]) -> RecordedAct:
    return RecordedAct(
        at=parse_timestamp(intent.get("time")) or 0.0,
        until=parse_timestamp(end.get("time")),
        actor=str(intent.get("actor", "")),
        place=str(intent.get("place", "")),
        step=str(intent.get("step", "")),
        argv=tuple(mask_secrets(tuple(map(str, intent.get("argv", ()))))),
        attempt=int(intent.get("attempt") or 0),
        exit=end.get("exit"),
        error=str(end.get("error", "")),
        duration_s=end.get("duration_s"),
        tail=" ".join(mask_secrets((str(end.get("tail", "")),))),
        login=str(intent.get("login", "")),
    )


def parse_timestamp(time: object) -> float | None:
    try:
        return datetime.fromisoformat(str(time)).timestamp()
    except ValueError:
        return None


def group_acts_by_step(done: Iterable[RecordedAct]) -> tuple[StepSpan, ...]:
    """Group the acts by step, in the order in which the steps began."""
    by_step: dict[str, list[RecordedAct]] = {}
    for act in done:
        by_step.setdefault(act.step, []).append(act)
    return tuple(
        StepSpan(
            step,
            min(act.at for act in own),
            max(act.until or act.at for act in own),
            tuple(dict.fromkeys(act.place for act in own)),
            sum(act.until is None or bool(act.error) or act.exit not in {0, None} for act in own),
        )
        for step, own in by_step.items()
    )


def count_attempts(acts: Iterable[RecordedAct]) -> dict[tuple[str, str], int]:
    """Return the highest attempt by step and place."""
    attempts: dict[tuple[str, str], int] = {}
    for act in acts:
        attempts[act.step, act.place] = max(attempts.get((act.step, act.place), 0), act.attempt)
    return attempts
