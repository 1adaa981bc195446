"""List operations: those recorded here, and those that the server knows."""

import asyncio
import calendar
import json
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from worker.cli.common.context import CliContext
from worker.cli.views.open_operation import format_state, format_utc_time, open_operation_json

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus
    from worker.state.operation_record import OperationRecord

HEADING = ("OPERATION", "CLUSTER", "STATE", "WHEN", "WHO", "TOOK")


async def read_recent_operations(
    client: "OperationsClient", limit: int
) -> "tuple[tuple[OperationRun, ...], tuple[OperationStatus, ...]]":
    """Return the operations that the server still knows, and the status of those that run. 0 means no limit."""
    newest, running = await asyncio.gather(client.list_recent(limit), client.listed())
    found = tuple({each.run: each for each in (*running, *newest)}.values())
    return found, tuple(await asyncio.gather(*(client.glimpse_of(each) for each in found if each.open)))


def choose_operations(
    recorded: Iterable[str], found: "Sequence[OperationRun]", kind: str, limit: int
) -> tuple[set[str], int]:
    """Return the ids of the newest operations and of all that run, and the number of the others. 0 means no limit."""
    names = {
        name for name in (*recorded, *(each.operation for each in found)) if kind in {"", name.rpartition("-")[0]}
    }
    oldest_first = sorted(names, key=lambda name: name.rpartition("-")[2])
    shown = {*oldest_first[-limit:], *(each.operation for each in found if each.open and each.operation in names)}
    return shown, len(names) - len(shown)


def build_operation_rows(
    records: "Iterable[OperationRecord]",
    found: "Iterable[OperationRun]",
    glimpses: "Iterable[OperationStatus]",
    here: CliContext,
) -> list[dict[str, Any]]:
    """Build one row for each operation, the newest first."""
    listed = {each.operation: build_record_row(each) for each in records}
    for each in found:
        listed[each.operation] = merge_run(listed.get(each.operation, {}), each)
    for glimpse in glimpses:
        listed[glimpse.found.operation] |= open_operation_json(glimpse, here)
    return sorted(listed.values(), key=lambda row: row["operation"].rpartition("-")[2], reverse=True)


def build_record_row(record: "OperationRecord") -> dict[str, Any]:
    from worker.state.operation_record import read_operation_cluster

    outcome, plan = record.outcome or {}, (record.plan or {}).get("chosen", {})
    snapshot = outcome.get("snapshot") or plan.get("snapshot", {}).get("id")
    began, ended, actor = read_time_span(record)
    took = outcome.get("duration_s")
    if took is None and outcome and began and ended:
        took = round(ended - began, 3)
    return {
        "operation": record.operation,
        "cluster": plan.get("cluster")
        or outcome.get("cluster")
        or (snapshot or "").partition("/")[0]
        or read_operation_cluster(Path(record.where))
        or None,
        "kind": record.operation.rpartition("-")[0],
        "outcome": outcome.get("outcome"),
        "state": outcome.get("outcome", "no outcome on record"),
        "snapshot": snapshot,
        "duration_s": took,
        "began": format_utc_time(began) if began else None,
        "actor": actor,
    }


def merge_run(row: dict[str, Any], found: "OperationRun") -> dict[str, Any]:
    """Add the state on the server. The record has the outcome, the server knows whether the operation runs."""
    state = row["state"] if row.get("outcome") and not found.open else found.state
    known = {
        "operation": found.operation,
        "cluster": found.cluster,
        "kind": found.kind,
        "actor": found.actor or row.get("actor"),
        "began": format_utc_time(found.began),
    }
    return {"snapshot": None, "duration_s": None, **row, **known, "state": state}


def read_time_span(record: "OperationRecord") -> tuple[float, float, str | None]:
    """Return start, end and requester from the operation's id and audit trail; 0 for an unknown time."""
    from worker.state.operation_record import parse_start_time

    ends = [parse_audit_entry(lines[-1]) for lines in record.chains.values() if lines]
    acts = [parse_audit_entry(line) for lines in record.chains.values() for line in lines if '"actor":"' in line]
    named = sorted((entry["time"], entry["actor"]) for entry in acts if entry.get("actor") and "time" in entry)
    ended = max((parse_time_or_zero(entry.get("time")) for entry in ends), default=0.0)
    return parse_start_time(record.operation), ended, named[0][1] if named else None


def parse_audit_entry(line: str) -> dict[str, Any]:
    """Parse one record of an audit trail; empty if the line is incomplete."""
    try:
        entry = json.loads(line)
    except ValueError:
        return {}
    return entry if isinstance(entry, dict) else {}


def parse_time_or_zero(time_: object) -> float:
    from datetime import datetime

    try:
        return datetime.fromisoformat(str(time_)).timestamp()
    except ValueError:
        return 0.0


def format_operation_cells(row: dict[str, Any]) -> list[str]:
    """Format a row for people: start in the local time zone, and the duration, also of a running operation."""
    from quorate.text.quantities import format_seconds

    began, took = row.get("began"), row.get("duration_s")
    at = calendar.timegm(time.strptime(began, "%Y-%m-%dT%H:%M:%SZ")) if began else 0
    if row["state"] == "running" and at:
        lasted = f"{format_seconds(time.time() - at)} so far"
    else:
        lasted = format_seconds(took) if took is not None else "-"
    return [
        row["operation"],
        row.get("cluster") or "-",
        format_state(row["state"], row.get("waits_for") or ""),
        time.strftime("%m-%d %H:%M", time.localtime(at)) if at else "-",
        row.get("actor") or "-",
        lasted,
    ]
