"""The audit trail: which fields a record has, how records are chained by hashes, and how a change is detected."""

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any

GENESIS_HASH = "0" * 64
APPROVAL_STEP, DECISION_STEP = "approval", "decision"  # their actor need not be the requester


@dataclass(frozen=True, slots=True)
class SignedApproval:
    """The input of `ssh-keygen -Y verify` for an approval, also after its key has left the inventory."""

    principal: str  # the approver's name, as `allowed_signers` has it
    allowed_signers: str  # one line of such a file
    message: str
    signature: str


@dataclass(frozen=True, slots=True)
class AuditedAct:
    """An action that is about to run: where, and on whose behalf."""

    operation: str
    step: str
    place: str  # a node, a member or a store
    argv: tuple[str, ...]
    actor: str = ""
    turn: int = 0
    attempt: int = 0
    login: str = ""  # how the actor had logged in to the console
    signed_approval: SignedApproval | None = None  # only if the approval is valid


def build_intent_record(act: AuditedAct) -> dict[str, Any]:
    """Build the record of an action. The fields that only a person's answer has are left out of the others."""
    fields = {name: value for name, value in asdict(act).items() if value or name not in {"login", "signed_approval"}}
    return {"event": "intent", **fields, "argv": mask_secrets(act.argv)}


def find_requester(acts: Iterable[tuple[str, str]]) -> str:
    """Find who asked for an operation, from the step and the actor of each act, oldest first; "" if unknown.

    Steps run in the requester's name. If none has run, the first approval is the requester's confirmation.
    """
    approvals_last = sorted(acts, key=lambda act: act[0] == APPROVAL_STEP)
    return next((actor for step, actor in approvals_last if actor and step != DECISION_STEP), "")


def canonical_json(record: Mapping[str, Any]) -> str:
    """Encode a record as one line with sorted keys and no spaces, so that equal records have equal bytes."""
    return json.dumps(record, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


def chain_record(record: Mapping[str, Any], previous: str) -> dict[str, Any]:
    """Add the hash of the previous record and the record's own hash."""
    linked = {**record, "prev": previous}
    return {**linked, "hash": hashlib.sha256(canonical_json(linked).encode()).hexdigest()}


def mask_secrets(argv: tuple[str, ...]) -> list[str]:
    """Mask values that look like secrets. No argv should hold one; if it does, it stays out of the audit trail."""
    return [_SECRET.sub(r"\1***", word) for word in argv]


_SECRET = re.compile(r"(?i)((?:password|passwd|secret|token|api[-_]?key)[a-z_-]*[=:]\s*)[^\s'\"]+")


def find_broken_records(chains: Mapping[str, Iterable[str]], outcome_count: int = 0) -> tuple[str, ...]:
    """Describe every changed, missing or reordered record of one operation. `chains` maps file names to lines.

    A seal follows each outcome of the operation, so a trail with fewer seals has lost its end. An unfinished last
    line counts as never written: it is damage only if a seal or another chain refers to its record.
    """
    found: list[str] = []
    hashes: dict[str, list[str]] = {}
    records: list[dict[str, Any]] = []
    for name, lines in sorted(chains.items()):
        good, wrong = _verify_chain(name, drop_unfinished_line(list(lines)))
        hashes[name] = [record["hash"] for record in good]
        records += good
        found += wrong
    if chains and not found and sum(record.get("event") == "seal" for record in records) < outcome_count:
        found.append("the end of the trail is missing: the operation has ended, but its seal is not there")
    return (*found, *_find_missing_records(records, hashes))


def is_chain_sealed(lines: Iterable[str]) -> bool:
    return any('"event":"seal"' in line and _is_json(line) for line in lines)


def drop_unfinished_line(lines: list[str]) -> list[str]:
    """Drop the last line of a chain if its write has not ended, as after a power cut."""
    return lines[:-1] if lines and not _is_json(lines[-1]) else lines


def _is_json(line: str) -> bool:
    try:
        json.loads(line)
    except ValueError:
        return False
    return True


def _verify_chain(name: str, lines: list[str]) -> tuple[list[dict[str, Any]], list[str]]:
    good: list[dict[str, Any]] = []
    previous = GENESIS_HASH
    for number, line in enumerate(lines, 1):
        try:
            record = json.loads(line)
            body = {key: value for key, value in record.items() if key not in {"prev", "hash"}}
            expected = chain_record(body, previous)
        except ValueError, AttributeError:
            return good, [f"{name} line {number} is not a record"]
        if record.get("hash") != expected["hash"] or record.get("seq") != number - 1:
            return good, [
                f"{name} line {number} (seq {record.get('seq')}) was changed, or a line before it is missing"
            ]
        good.append(record)
        previous = record["hash"]
    return good, []


def _find_missing_records(records: list[dict[str, Any]], hashes: Mapping[str, list[str]]) -> list[str]:
    """Find chains and records that other records refer to but that do not exist."""
    found: list[str] = []
    for record in records:
        for name, head in {**record.get("follows", {}), **record.get("heads", {})}.items():
            if name not in hashes:
                found.append(f"chain {name} is missing, although record {record['seq']} refers to it")
            elif head != GENESIS_HASH and head not in hashes[name]:
                found.append(f"chain {name} has lost records: it does not contain its head {head[:12]}…")
    return found
