"""Read from the records of operations which members restores have left out."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import dropwhile
from pathlib import Path
from typing import Any

from quorate.cluster.left_out_members import (
    MEMBERSHIP_OPERATIONS,
    LeftOutMember,
    MembershipChange,
    find_left_out_members,
)
from quorate.engine.runbook import Outcome
from worker.state.operation_record import parse_turn
from worker.state.record_names import RecordNames

LEFT_OUT_TEXT = '"without":["'  # text in a plan, which is canonical JSON
START_TEXT = '"step":"start"'  # text in the audit trail from the point of no return on


@dataclass(frozen=True, slots=True)
class KnownOperation:
    """One operation. `final` means that it has ended and cannot be continued."""

    cluster: str
    change: MembershipChange | None
    final: bool


@dataclass(slots=True)
class LeftOutRecords:
    """Reads left-out members. It is called every second, so final records are read only once."""

    root: Path
    known: dict[str, KnownOperation] = field(default_factory=dict)
    leaves: dict[str, bool] = field(default_factory=dict)  # whether a plan leaves out a member
    names: RecordNames = field(init=False)

    def __post_init__(self) -> None:
        self.names = RecordNames(self.root, MEMBERSHIP_OPERATIONS)

    def of(self, cluster: str) -> Mapping[str, LeftOutMember]:
        return self.by_cluster().get(cluster, {})

    def by_cluster(self) -> Mapping[str, Mapping[str, LeftOutMember]]:
        """Return the left-out members of every cluster, from one reading of the records."""
        names = sorted(self.names.read(), key=lambda name: name.rpartition("-")[2])
        oldest_first = list(dropwhile(lambda name: not self._leaves(name), names))  # mostly empty
        known = {name: self._read(name) for name in oldest_first}
        self.known = known
        changes: dict[str, list[MembershipChange]] = {}
        for each in (known[name] for name in oldest_first):
            if each.change:
                changes.setdefault(each.cluster, []).append(each.change)
        return {cluster: find_left_out_members(those) for cluster, those in changes.items()}

    def _leaves(self, name: str) -> bool:
        if name not in self.leaves:
            try:
                self.leaves[name] = LEFT_OUT_TEXT in (self.root / name / "plan.json").read_text(errors="replace")
            except OSError:
                return False  # the plan does not exist yet, or cannot be read now
        return self.leaves[name]

    def _read(self, name: str) -> KnownOperation:
        before = self.known.get(name)
        if before and before.final:
            return before
        home = self.root / name
        word = read_outcome_word(home)
        chosen = read_json_object(home / "plan.json").get("chosen") or {}
        return KnownOperation(
            str(chosen.get("cluster", "")), read_membership_change(home, chosen, word), word not in {"", Outcome.HELD}
        )


def read_membership_change(home: Path, chosen: Mapping[str, Any], word: str) -> MembershipChange | None:
    """Return the change of the members; None if there is none. A running operation counts from the start of etcd."""
    if chosen.get("runbook") == "replace-member":
        replaced = (chosen.get("replaced") or {}).get("member")
        return MembershipChange(home.name, (str(replaced),)) if word == "replaced" else None
    if word != Outcome.RESTORED and not (word in {"", Outcome.HELD} and has_started_etcd(home)):
        return None
    members = tuple(str(share["member"]) for share in chosen.get("shares") or ())
    former = chosen.get("cluster_id") or (chosen.get("snapshot") or {}).get("cluster_id") or ""
    return MembershipChange(home.name, members, tuple(map(str, chosen.get("without") or ())), str(former))


def read_outcome_word(home: Path) -> str:
    """Return the last outcome: an adopted operation has several. Empty while it runs."""
    last = max(home.glob("outcome*.json"), key=lambda path: parse_turn(path.name), default=None)
    return str(read_json_object(last).get("outcome", "")) if last else ""


def has_started_etcd(home: Path) -> bool:
    return any(START_TEXT in path.read_text(errors="replace") for path in home.glob("audit/*.jsonl"))


def read_json_object(path: Path) -> dict[str, Any]:
    """Read a JSON object; empty if the file is missing or unreadable."""
    try:
        data = json.loads(path.read_text(errors="replace"))
    except (OSError, ValueError):
        return {}
    return data if isinstance(data, dict) else {}
