"""The audit trail as files: one chain for each process and operation. Each record is on disk before its action."""

import json
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from activities.durable_files import USUAL_MODE, append_to_file, create_file, make_private_directory
from activities.path_checks import path_exists
from quorate.common.audit import GENESIS_HASH, AuditedAct, build_intent_record, canonical_json, chain_record
from quorate.common.converge import ActRun
from quorate.common.errors import Failed

KEPT_JOURNALS = 64  # the journal of an older operation is read from its file again


def read_chain_heads(directory: Path) -> dict[str, str]:
    """Return the last hash of every chain of an operation; an incomplete last line is not a record."""
    return {path.name: _read_chain_end(path)[1] for path in sorted(directory.glob("*.jsonl"))}


def _read_chain_end(path: Path) -> tuple[int, str]:
    """Return the number of records and the hash of the last one."""
    count, last = 0, GENESIS_HASH
    for line in path.read_bytes().split(b"\n"):
        try:
            count, last = count + 1, json.loads(line)["hash"]
        except ValueError, KeyError, TypeError:
            break
    return count, last


@dataclass(slots=True, weakref_slot=True)
class FileJournal:
    """One chain. Its first record names the heads of the earlier chains.

    The file is open only while a record is written, because not every operation ends with a seal.
    """

    directory: Path
    chain: str
    now: Callable[[], float]
    may_act: Callable[[], None] = lambda: None  # raises if another daemon may be the active one
    seq: int = 0  # of the next record
    last: str = GENESIS_HASH
    lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def path(self) -> Path:
        return self.directory / f"{self.chain}.jsonl"

    def intent(self, act: AuditedAct) -> int:
        return self.record_intents((act,))[0]

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None:
        self.record_outcomes({seq: ran})

    def record_intents(self, acts: Sequence[AuditedAct]) -> Sequence[int]:
        self.may_act()
        with self.lock:
            return self._append(*map(build_intent_record, acts))

    def record_outcomes(self, outcomes: Mapping[int, ActRun | BaseException]) -> None:
        with self.lock:
            self._append(*(build_outcome_record(seq, ran) for seq, ran in outcomes.items()))

    def seal(self, elsewhere: Mapping[str, str] | None = None) -> None:
        """Name the head of every chain, also of those on other daemons, so that a missing one is noticed."""
        with self.lock:
            self._append({"event": "seal", "heads": {**(elsewhere or {}), **read_chain_heads(self.directory)}})

    def _append(self, *records: dict[str, Any]) -> range:
        try:
            make_private_directory(self.directory)
            while not self.seq and path_exists(self.path) and not self.path.read_bytes().endswith(b"\n"):
                self.chain += "-next"  # an unfinished line stays as evidence, and no record may be joined to it
            if not self.seq and path_exists(self.path):
                self.seq, self.last = _read_chain_end(self.path)
            if not self.seq:
                self._begin_chain()
            return self._write_records(*records)
        except OSError as error:
            raise Failed(f"the audit trail cannot be written ({error}), so no command was run") from error

    def _begin_chain(self) -> None:
        """Write the first record. After an error there is no chain, and the next action starts it."""
        self._write_records({"event": "begin", "chain": self.chain, "follows": read_chain_heads(self.directory)})

    def _write_records(self, *records: dict[str, Any]) -> range:
        """Write all records with one sync, and return their numbers."""
        numbers, last, lines = range(self.seq, self.seq + len(records)), self.last, b""
        at = datetime.fromtimestamp(self.now(), UTC).isoformat(timespec="milliseconds")
        for seq, record in zip(numbers, records, strict=True):
            linked = chain_record({**record, "seq": seq, "time": at}, last)
            last, lines = linked["hash"], lines + canonical_json(linked).encode() + b"\n"
        if self.seq:
            append_to_file(self.path, lines)
        else:
            create_file(self.path, lines, USUAL_MODE)
        self.seq, self.last = numbers.stop, last
        return numbers


def build_outcome_record(seq: int, ran: ActRun | BaseException) -> dict[str, Any]:
    record = {"event": "outcome", "of": seq}
    if isinstance(ran, BaseException):
        return {**record, "error": f"{type(ran).__name__}: {ran}"[:4096]}
    return {**record, "exit": ran.exit, "tail": ran.tail[-4096:], "duration_s": round(ran.duration_s, 3)}


@dataclass(slots=True)
class FileJournals:
    """The journals of the operations in this process, below `root/<operation>/audit/`.

    An operation has one journal for as long as anything uses it. Of the others, only the most recent stay in memory.
    """

    root: Path
    chain: str
    now: Callable[[], float]
    may_act: Callable[[], None] = lambda: None
    in_use: WeakValueDictionary[str, FileJournal] = field(default_factory=WeakValueDictionary)
    recent: dict[str, FileJournal] = field(default_factory=dict)  # the least recently used comes first
    lock: threading.Lock = field(default_factory=threading.Lock)

    def at(self, operation: str) -> FileJournal:
        with self.lock:
            journal = self.in_use.setdefault(
                operation, FileJournal(self.root / operation / "audit", self.chain, self.now, self.may_act)
            )
            self.recent.pop(operation, None)
            self.recent[operation] = journal
            if len(self.recent) > KEPT_JOURNALS:
                del self.recent[next(iter(self.recent))]
            return journal

    def head(self, operation: str) -> dict[str, str]:
        """Return the chain of this process and its last hash; empty if it has written nothing recently."""
        with self.lock:
            journal = self.in_use.get(operation)
        return {journal.path.name: journal.last} if journal and journal.seq else {}
