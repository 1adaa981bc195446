"""Read finished operations from the records in the state directory."""

import json
import os
import shutil
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from quorate.common.audit import find_broken_records, is_chain_sealed
from quorate.common.errors import QuorateError
from quorate.drill.coverage import DrillCoverage, DrillRun, list_drill_coverage, select_drill_runs
from quorate.drill.outage import measure_drill_outage
from quorate.engine.record_layout import OUTCOME_KEY
from quorate.engine.recovery_times import ProbeResult, RecoveryTimes
from quorate.inventory.models import Inventory
from quorate.monitoring.metrics import MetricSample, RunOutcome, list_outcomes
from quorate.runbooks.row import DrillVerdict, Outcome
from quorate.runbooks.table import get_abilities
from worker.state.daemon_notes import RunCounts, add_removed_counts
from worker.state.operation_record import OperationRecord, RecordNames, parse_start_time, read_operation_cluster
lazy from quorate.report.objectives import build_compared_operation

PROVEN_VERDICTS = (DrillVerdict.PASSED, DrillVerdict.FINDINGS)  # verdicts of drills whose recovery time counts
TIMES_ADAPTER = TypeAdapter(tuple[ProbeResult | None, RecoveryTimes])
CHECKED_IN_TURN = 120  # at each reading; a year of hourly backups of one cluster then takes an hour
SEAL_DELAY_S = 60.0  # from an outcome to its seal, at most
REMOVING_DIRECTORY = "record.part"  # relative to the state directory


@dataclass(frozen=True, slots=True)
class FinishedOperation:
    """One finished operation: each of its outcomes, and the state of its audit trail."""

    runs: tuple[RunOutcome, ...] = ()
    sealed_at: float = 0.0  # 0: not sealed
    broken: tuple[str, ...] = ()
    fingerprint: int = 0  # of its files when they were read
    cluster: str = ""
    recovery_s: float | None = None  # of a drill that passed, or of a restore that succeeded

    @property
    def may_change(self) -> bool:
        """Return whether it runs, can be adopted, or may get a missing chain from another daemon."""
        return not self.sealed_at or bool(self.broken) or any(run.result == Outcome.HELD for run in self.runs)


@dataclass(slots=True)
class OperationHistory:
    """A cache of finished operations, of which there may be years.

    A record is read again only if its files have changed. Each reading checks the records that may change, and a
    fixed number of the others in turn, so that its cost does not depend on the age of the state directory.
    """

    root: Path
    names: RecordNames = field(init=False)
    listed_ids: frozenset[str] = frozenset()  # the ids at the last reading
    operations: Mapping[str, FinishedOperation] = field(default_factory=dict)
    changeable_ids: frozenset[str] = frozenset()  # ids of the records that may change
    unchecked_ids: list[str] = field(default_factory=list)  # the ids whose turn has not come in the present round
    lock: threading.RLock = field(default_factory=threading.RLock)

    def __post_init__(self) -> None:
        self.names = RecordNames(self.root)

    def read_operations(self) -> Mapping[str, FinishedOperation]:
        """Return all operations by id. The result is the same object as long as nothing has changed."""
        with self.lock:
            names = self.names.read()
            added, removed = (
                ((), ()) if names is self.listed_ids else (names - self.listed_ids, self.listed_ids - names)
            )
            self.unchecked_ids = self.unchecked_ids or list(self.operations)
            due = {*added, *self.changeable_ids, *self.unchecked_ids[-CHECKED_IN_TURN:]} & names
            changed = dict(filter(None, map(self._read_if_changed, due)))
            del self.unchecked_ids[-CHECKED_IN_TURN:]
            if changed or removed:
                self.operations = {
                    name: each for name, each in {**self.operations, **changed}.items() if name in names
                }
                self.changeable_ids = frozenset(name for name, each in self.operations.items() if each.may_change)
            self.listed_ids = names
            return self.operations

    def remove_records(self, operations: Sequence[str]) -> int:
        """Remove records, and return their number. Each is first moved away, so that nobody reads half of it."""
        state, counts = self.root.parent, RunCounts()
        with self.lock:
            finished = self.read_operations()
            try:
                for name in operations:
                    shutil.rmtree(state / REMOVING_DIRECTORY, ignore_errors=True)
                    shutil.move(self.root / name, state / REMOVING_DIRECTORY)
                    counts.update((run.cluster, run.kind, run.result) for run in finished[name].runs)
            finally:
                shutil.rmtree(state / REMOVING_DIRECTORY, ignore_errors=True)
                if counts:
                    add_removed_counts(state, counts)
        return len(operations)

    def _read_if_changed(self, name: str) -> tuple[str, FinishedOperation] | None:
        directory, cached = self.root / name, self.operations.get(name)
        try:
            files = stat_record_files(directory)
            if cached and cached.fingerprint == compute_fingerprint(files):
                return None
            return name, read_finished_operation(directory, files)
        except FileNotFoundError:
            return name, FinishedOperation()  # a file was renamed just now; the next reading gets it


def stat_record_files(directory: Path) -> dict[str, os.stat_result]:
    """Find outcomes and audit chains, by their path in the record. Plans and lists of keys are large and left out."""
    files: dict[str, os.stat_result] = {}
    for folder, prefix, suffix in (("", "outcome", ".json"), ("audit/", "", ".jsonl")):
        with suppress(FileNotFoundError), os.scandir(f"{directory}/{folder}") as entries:
            files |= {
                folder + each.name: each.stat()
                for each in entries
                if each.name.startswith(prefix) and each.name.endswith(suffix)
            }
    return dict(sorted(files.items()))


def compute_fingerprint(files: Mapping[str, os.stat_result]) -> int:
    """Return a number that every write changes: a program cannot set the change time of a file."""
    return hash(tuple((name, each.st_size, each.st_ctime_ns) for name, each in files.items()))


def read_finished_operation(directory: Path, files: Mapping[str, os.stat_result]) -> FinishedOperation:
    texts = {name: (directory / name).read_text(errors="replace") for name in files}
    record, fingerprint = OperationRecord(directory.name, str(directory), texts), compute_fingerprint(files)
    end_times = {name: each.st_mtime for name, each in files.items()}
    cluster = sys.intern(read_operation_cluster(directory) or str((record.outcome or {}).get("cluster") or ""))
    runs, chains = tuple(build_runs(record, cluster, end_times)), record.chains
    operation = FinishedOperation(
        runs, fingerprint=fingerprint, cluster=cluster, recovery_s=read_recovery_s(record, runs)
    )
    outcome_count = sum(time.time() - end_times[name] > SEAL_DELAY_S for name in record.outcome_names)
    if not chains or not (outcome_count or any(is_chain_sealed(lines) for lines in chains.values())):
        return operation  # the trail is not verified yet, because its last line may be half written
    broken = find_broken_records(chains, outcome_count)
    return replace(operation, sealed_at=max(map(read_seal_time, chains.values())), broken=broken)


def read_recovery_s(record: OperationRecord, runs: Sequence[RunOutcome]) -> float | None:
    """Return the recovery time as the report has it. That of a restore comes from its audit trail."""
    if not any(get_abilities(run.kind).restores_cluster for run in runs):
        return runs[0].rto_s if runs else None
    try:
        return build_compared_operation(record.operation, record.outcome or {}, record.chains).rto_s
    except QuorateError:
        return None


def build_runs(record: OperationRecord, cluster: str, end_times: dict[str, float]) -> Iterator[RunOutcome]:
    kind = record.operation.rpartition("-")[0]
    if kind not in list_outcomes():
        return
    for name in record.files:
        if OUTCOME_KEY.search(f"/{name}") and (outcome := record.parse_json_file(name)):
            yield RunOutcome(
                cluster=sys.intern(cluster),  # a year of runs shares these few words
                kind=sys.intern(kind),
                result=sys.intern(str(outcome.get("outcome", ""))),
                began=parse_start_time(record.operation),
                operation=record.operation,
                file=sys.intern(name),
                ended=end_times.get(name, 0.0),
                why=describe_failure(outcome),
                snapshot=str(outcome.get("snapshot") or ""),
                scenario=str(outcome.get("scenario") or ""),
                rto_s=get_measured_s(outcome) if outcome.get("outcome") in PROVEN_VERDICTS else None,
                error=str(error.get("kind") or "") if isinstance(error := outcome.get("error"), dict) else "",
                started=tuple(map(str, outcome.get("operations") or ())),
                damage=tuple(map(sys.intern, map(str, outcome.get("damage") or ()))),
                worse=tuple(
                    (str(each.get("message")), str(each.get("next") or "")) for each in outcome.get("worse") or ()
                ),
            )


def describe_failure(outcome: dict[str, Any]) -> str:
    error = outcome.get("error")
    if isinstance(error, dict):
        return str(error.get("message", ""))
    return "; ".join(map(str, outcome.get("findings") or ()))


def read_seal_time(lines: list[str]) -> float:
    for line in reversed(lines):
        if is_chain_sealed([line]):
            try:
                return datetime.fromisoformat(json.loads(line)["time"]).timestamp()
            except ValueError, KeyError, TypeError:
                return 0.0
    return 0.0


def measure_audit(operations: Mapping[str, FinishedOperation]) -> Iterator[MetricSample]:
    sealed = [operation for operation in operations.values() if operation.sealed_at]
    yield MetricSample(
        "quorate_audit_chain_ok", (), float(not any(operation.broken for operation in operations.values()))
    )
    yield MetricSample("quorate_audit_trails", ("sealed",), len(sealed))
    yield MetricSample("quorate_audit_trails", ("open",), len(operations) - len(sealed))
    yield MetricSample(
        "quorate_audit_last_seal_timestamp_seconds", (), max((each.sealed_at for each in sealed), default=0.0)
    )


def list_recorded_drills(root: Path) -> Iterator[DrillRun]:
    """Yield every recorded drill that has a verdict. Skip unreadable records."""
    for path in root.glob("drill-*/outcome.json"):
        with suppress(OSError):
            record = OperationRecord(
                path.parent.name, str(path.parent), {path.name: path.read_text(errors="replace")}
            )
            yield from select_drill_runs(build_runs(record, read_operation_cluster(path.parent), {}))


def read_drill_coverage(inventory: Inventory, root: Path, now: datetime) -> tuple[DrillCoverage, ...]:
    """Compare the recorded drills with those that the inventory requires."""
    return list_drill_coverage(inventory, list_recorded_drills(root), now)


def get_measured_s(outcome: dict[str, Any]) -> float | None:
    """Return the outage of a drill, or the time of its restore in the sandbox; None if it has neither."""
    try:
        return measure_drill_outage(
            *TIMES_ADAPTER.validate_python((outcome.get("probed"), outcome.get("clock")))
        ).most_s
    except ValidationError:
        return None
