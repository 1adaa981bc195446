"""The JSON of `quorate operations ls` and `quorate operations show`."""

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat
from quorate.text.times import format_iso_time
from worker.service.json.open_operation import open_operation_json
from worker.service.operations.operations_list import OperationList, read_time_span
from worker.service.records.record_lookup import compute_plan_digest
from worker.service.records.results import get_operation_kind
from worker.state.operation_record import OperationRecord, read_operation_cluster

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun, OperationStatus


def operation_json(
    record: OperationRecord, status: OperationStatus | None, format_advice: AdviceFormat
) -> dict[str, Any]:
    """The record of one operation, and its status if it runs."""
    return {
        "operation": record.operation,
        "where": record.location,
        "digest": compute_plan_digest(record),
        "plan": record.plan,
        "outcome": record.outcome,
        "audit": {name: len(lines) for name, lines in record.chains.items()},
        "now": open_operation_json(status, format_advice) if status else None,
    }


def operation_list_json(operations: OperationList, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "operations": operation_rows_json(operations.records, operations.runs, operations.statuses, format_advice),
        "older": operations.older_count,
        "daemon": operations.server_error is None,
    }


def operation_rows_json(
    records: Iterable[OperationRecord],
    runs: Iterable[OperationRun],
    statuses: Iterable[OperationStatus],
    format_advice: AdviceFormat,
) -> list[dict[str, Any]]:
    """One row for each operation, the newest first."""
    rows = {record.operation: record_row_json(record) for record in records}
    for run in runs:
        rows[run.operation] = add_run_fields(rows.get(run.operation, {}), run)
    for status in statuses:
        rows[status.run.operation] |= open_operation_json(status, format_advice)
    return sorted(rows.values(), key=lambda row: row["operation"].rpartition("-")[2], reverse=True)


def record_row_json(record: OperationRecord) -> dict[str, Any]:
    outcome, plan = record.outcome or {}, (record.plan or {}).get("chosen", {})
    snapshot = outcome.get("snapshot") or plan.get("snapshot", {}).get("id")
    started_at, ended_at, actor = read_time_span(record)
    duration_s = outcome.get("duration_s")
    if duration_s is None and outcome and started_at and ended_at:
        duration_s = round(ended_at - started_at, 3)
    return {
        "operation": record.operation,
        "cluster": plan.get("cluster")
        or outcome.get("cluster")
        or (snapshot or "").partition("/")[0]
        or read_operation_cluster(Path(record.location))
        or None,
        "kind": get_operation_kind(record.operation),
        "outcome": outcome.get("outcome"),
        "state": outcome.get("outcome", "no outcome on record"),
        "snapshot": snapshot,
        "duration_s": duration_s,
        "began": format_iso_time(started_at) if started_at else None,
        "actor": actor,
    }


def add_run_fields(row: dict[str, Any], run: OperationRun) -> dict[str, Any]:
    """Add the state on the server. The record has the outcome, the server knows whether the operation runs."""
    state = row["state"] if row.get("outcome") and not run.is_open else run.state
    run_fields = {
        "operation": run.operation,
        "cluster": run.cluster,
        "kind": run.kind,
        "actor": run.actor or row.get("actor"),
        "began": format_iso_time(run.started_at),
    }
    return {"snapshot": None, "duration_s": None, **row, **run_fields, "state": state}
