"""The answers of `quorate operations ls` and `quorate operations show`."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.common.times import format_iso_time
from quorate.runbooks.table import get_operation_kind
from worker.service.answer import ABSENT, Answer
from worker.service.json.open_operation import RunningOperation, build_running_operation
from worker.service.operations.operations_list import OperationList, read_time_span
from worker.service.records.record_lookup import compute_plan_digest
from worker.state.operation_record import OperationRecord, read_operation_cluster

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun, OperationStatus


class OperationAnswer(Answer, heading="quorate operations show"):
    operation: str
    where: str
    plan: Mapping[str, Any] | None
    """The plan as it is on record."""
    digest: str | None
    """The digest of that plan, computed again from the record."""
    outcome: Mapping[str, Any] | None
    """The result as it is on record. It is null until the operation has ended."""
    audit: Mapping[str, int]
    """The number of audit records in each file of the trail."""
    now: RunningOperation | None
    """What [the running operation](#a-running-operation) waits for. It is null if it does not run."""


def build_operation_answer(record: OperationRecord, status: OperationStatus | None) -> OperationAnswer:
    return OperationAnswer(
        operation=record.operation,
        where=record.location,
        digest=compute_plan_digest(record),
        plan=record.plan,
        outcome=record.outcome,
        audit={name: len(lines) for name, lines in record.chains.items()},
        now=build_running_operation(status) if status else None,
    )


class OperationRow(RunningOperation):
    operation: str
    cluster: str | None
    kind: str
    state: str
    """The outcome if the operation has ended, and otherwise its present state, such as `running`."""
    outcome: str | None = ABSENT
    """The outcome that is on record."""
    began: str | None
    """The time at which it began."""
    actor: str | None
    """The person or schedule that asked for it."""
    duration_s: float | None
    """The time that it took."""
    snapshot: str | None
    """The backup that it has made or used."""


class OperationListAnswer(Answer, heading="quorate operations ls"):
    operations: Sequence[OperationRow]
    """One object for each operation, with the newest first. One that runs also has the fields of [a running
    operation](#a-running-operation)."""
    older: int
    """The number of recorded operations that are not in the list."""
    daemon: bool
    """True if the daemon could be asked. If it is false, the list has only what is on record."""


def build_operation_list_answer(operations: OperationList) -> OperationListAnswer:
    return OperationListAnswer(
        operations=build_operation_rows(operations.records, operations.runs, operations.statuses),
        older=operations.older_count,
        daemon=operations.server_error is None,
    )


def build_operation_rows(
    records: Iterable[OperationRecord], runs: Iterable[OperationRun], statuses: Iterable[OperationStatus]
) -> list[OperationRow]:
    """Build one row for each operation, the newest first."""
    rows = {record.operation: build_record_row(record) for record in records}
    for run in runs:
        rows[run.operation] = build_run_row(run, rows.get(run.operation))
    for status in statuses:
        rows[status.run.operation].update(**vars(build_running_operation(status)))
    return sorted(rows.values(), key=lambda row: row.operation.rpartition("-")[2], reverse=True)


def build_record_row(record: OperationRecord) -> OperationRow:
    outcome, plan = record.outcome or {}, (record.plan or {}).get("chosen", {})
    snapshot = outcome.get("snapshot") or plan.get("snapshot", {}).get("id")
    started_at, ended_at, actor = read_time_span(record)
    duration_s = outcome.get("duration_s")
    if duration_s is None and outcome and started_at and ended_at:
        duration_s = round(ended_at - started_at, 3)
    return OperationRow(
        operation=record.operation,
        cluster=plan.get("cluster")
        or outcome.get("cluster")
        or (snapshot or "").partition("/")[0]
        or read_operation_cluster(Path(record.location))
        or None,
        kind=get_operation_kind(record.operation),
        outcome=outcome.get("outcome"),
        state=outcome.get("outcome", "no outcome on record"),
        snapshot=snapshot,
        duration_s=duration_s,
        began=format_iso_time(started_at) if started_at else None,
        actor=actor,
    )


def build_run_row(run: OperationRun, recorded: OperationRow | None) -> OperationRow:
    """Add the state on the server. The record has the outcome, the server knows whether the operation runs."""
    row = recorded or OperationRow.build_empty()
    if run.is_open or not (recorded and recorded.outcome):
        row.state = run.state
    row.operation, row.cluster, row.kind = run.operation, run.cluster, run.kind
    row.actor, row.began = run.actor or row.actor, format_iso_time(run.started_at)
    return row
