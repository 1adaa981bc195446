"""List and find operations: those recorded here, and those that the server knows."""

import asyncio
import heapq
import json
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.common.audit import find_requester
from quorate.common.errors import NoDaemon, QuorateError
from quorate.runbooks.table import get_abilities, get_operation_kind
from worker.runtime.run_index import list_runs_if_idle
from worker.service.operations.changed_members import complete_member_change
from worker.service.records.record_lookup import find_last_ended, read_local_record
from worker.service.records.results import is_done_by_command, read_recorded_result
from worker.service.server_query import ignore, list_open_operations, query_server, query_server_or_none
from worker.state.operation_record import OperationRecord, list_record_names, parse_start_time

if TYPE_CHECKING:
    from quorate.runbooks.row import RunbookResult
    from worker.inventory_file import Settings, UnparsedSettings
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus


@dataclass(frozen=True, slots=True)
class OperationList:
    """The newest operations, and all that run. One operation may have both a record and a run."""

    records: Sequence[OperationRecord]
    runs: Sequence[OperationRun]
    statuses: Sequence[OperationStatus]  # of the runs that are open
    older_count: int  # how many operations the limit has left out
    server_error: QuorateError | None  # why the runs are unknown


async def list_operations(
    settings: Settings,
    *,
    kind: str = "",
    limit: int = 0,
    among: Collection[str] | None = None,
    warn: Callable[[str], None] = ignore,
) -> OperationList:
    """List the operations of one kind, those `among` some ids, or all. A limit of 0 means no limit."""
    (runs, statuses, server_error), record_names = await asyncio.gather(
        query_runs(settings, 0 if kind else limit, warn),
        asyncio.to_thread(lambda: list_record_names(settings.operations) if among is None else among),
    )
    runs = tuple(each for each in runs if among is None or each.operation in among)
    operations = await asyncio.to_thread(read_newest_records, settings.operations, record_names, runs, kind, limit)
    statuses = tuple(each for each in statuses if each.run.operation in {run.operation for run in operations.runs})
    return replace(operations, statuses=statuses, server_error=server_error)


def list_operations_if_idle(settings: Settings | UnparsedSettings, *, kind: str, limit: int) -> OperationList | None:
    """List as `list_operations` does, without Temporal's client and the inventory. None if they are needed."""
    if (runs := list_runs_if_idle(settings, 0 if kind else limit)) is None:
        return None
    return read_newest_records(settings.operations, list_record_names(settings.operations), runs, kind, limit)


def read_newest_records(
    root: Path, record_names: Iterable[str], runs: Sequence[OperationRun], kind: str, limit: int
) -> OperationList:
    names, older_count = choose_operations(record_names, runs, kind, limit)
    records = [record for name in names if (record := read_local_record(root, name))]
    return OperationList(records, [each for each in runs if each.operation in names], (), older_count, None)


async def query_runs(
    settings: Settings, limit: int, warn: Callable[[str], None]
) -> tuple[tuple[OperationRun, ...], tuple[OperationStatus, ...], QuorateError | None]:
    """Return what `read_runs` returns, or why it is unknown."""
    try:
        return *await query_server(settings, lambda client: read_runs(client, limit), warn), None
    except QuorateError as error:
        return (), (), error


async def read_runs(
    client: OperationsClient, limit: int
) -> tuple[tuple[OperationRun, ...], tuple[OperationStatus, ...]]:
    """Return the runs that the server still has, and the status of those that are open. 0 means no limit."""
    newest_runs, open_runs = await asyncio.gather(client.list_recent_runs(limit), client.list_indexed_open_runs())
    runs = tuple({each.run_id: each for each in (*open_runs, *newest_runs)}.values())
    return runs, tuple(await asyncio.gather(*(client.read_status(each) for each in runs if each.is_open)))


def choose_operations(
    record_names: Iterable[str], runs: Sequence[OperationRun], kind: str, limit: int
) -> tuple[set[str], int]:
    """Return the ids of the newest operations and of all that run, and the number of the others. 0 means no limit."""
    all_names = (*record_names, *(each.operation for each in runs))
    names = {name for name in all_names if not kind or get_operation_kind(name) == kind}
    newest = heapq.nlargest(limit, names, key=lambda name: name.rpartition("-")[2]) if limit else names
    choice = {*newest, *(each.operation for each in runs if each.is_open and each.operation in names)}
    return choice, len(names) - len(choice)


async def read_open_status(settings: Settings, operation: str) -> OperationStatus | None:
    """Return the status of a running operation; None if it is closed, or if no server answers."""

    async def read_status(client: OperationsClient) -> OperationStatus | None:
        run = next((each for each in await client.list_open_runs() if each.operation == operation), None)
        return await client.read_status(run) if run else None

    return await query_server_or_none(settings, read_status)


async def find_latest_operation(settings: Settings, warn: Callable[[str], None] = ignore) -> str:
    """Return the running operation, else the last that ended. Unreachable if no server answers."""
    try:
        open_runs = await query_server(settings, lambda client: client.list_open_runs(), warn)
    except NoDaemon:
        open_runs = ()
    if open_runs:
        return choose_main_operation(open_runs)
    return await asyncio.to_thread(find_last_ended, settings.operations, lambda each: not is_done_by_command(each))


def choose_main_operation(open_runs: Iterable[OperationRun]) -> str:
    """Prefer a drill to the operations that it started, then one that changes nodes, then the newest."""
    return max(
        open_runs, key=lambda each: (get_abilities(each.kind).runs_scenario, each.changes_nodes, each.started_at)
    ).operation


async def read_final_result(settings: Settings, operation: str) -> RunbookResult | None:
    """Return the result that is recorded here; None if there is none, or if the operation was adopted and runs.

    Members that the operation removed leave the inventory, as after following it.
    """
    record = await asyncio.to_thread(read_local_record, settings.operations, operation)
    if not (record and record.outcome):
        return None
    if any(each.operation == operation for each in await list_open_operations(settings) or ()):
        return None
    return await complete_member_change(read_recorded_result(record.outcome), settings)


def read_time_span(record: OperationRecord) -> tuple[float, float, str | None]:
    """Return start, end and requester from the operation's id and audit trail; 0 for an unknown time."""
    chains = record.chains.values()
    last_entries = [parse_audit_entry(lines[-1]) for lines in chains if lines]
    actor_entries = [parse_audit_entry(line) for lines in chains for line in lines if '"actor":"' in line]
    oldest_first = sorted((entry for entry in actor_entries if "time" in entry), key=lambda entry: entry["time"])
    requester = find_requester((entry.get("step", ""), entry.get("actor", "")) for entry in oldest_first)
    ended_at = max((parse_time_or_zero(entry.get("time")) for entry in last_entries), default=0.0)
    return parse_start_time(record.operation), ended_at, requester or None


def parse_audit_entry(line: str) -> dict[str, Any]:
    """Parse one record of an audit trail; empty if the line is incomplete."""
    try:
        entry = json.loads(line)
    except ValueError:
        return {}
    return entry if isinstance(entry, dict) else {}


def parse_time_or_zero(value: object) -> float:
    try:
        return datetime.fromisoformat(str(value)).timestamp()
    except ValueError:
        return 0.0
