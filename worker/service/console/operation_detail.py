"""Everything that is known about one operation: its record, its plan, and its status while it is open."""

import asyncio
import time
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, cast

from temporalio.client import WorkflowQueryFailedError
from temporalio.service import RPCError

from quorate.engine.plan import Plan
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import get_lock, get_operation_kind
from worker.runtime.operations_client import STATUS_TIMEOUT, OperationRun, OperationsClient, OperationStatus
from worker.service.diagnosis.fleet import Fleet
from worker.service.operations.operations_list import read_time_span
from worker.service.records.report_input import get_record_cluster
from worker.state.operation_record import OperationRecord, parse_start_time, read_plan

INDEX_DELAY_S, INDEX_POLL_S = 4.0, 0.25


class Face(StrEnum):
    """The situation of an operation, which decides what a person needs to read first."""

    APPROVAL = "approval"
    RUNNING = "running"
    HELD = "held"
    ENDED = "ended"
    LOST = "lost"  # it has no outcome on record, and Temporal does not run it
    UNKNOWN = "unknown"  # it has no outcome on record, and Temporal does not answer


@dataclass(frozen=True, slots=True)
class OperationDetail:
    operation: str
    cluster: str  # "" if its record names none
    actor: str
    requested_at: float  # 0 if unknown
    recorded_at: float  # the time of the last entry of its audit trail; 0 if there is none
    record: OperationRecord | None
    plan: Plan | None  # None also if the recorded plan is not the one that awaits approval
    outcome: dict[str, Any] | None  # None while it is open: an adopted operation has an earlier outcome
    status: OperationStatus | None  # None unless it is open
    is_server_silent: bool

    @property
    def kind(self) -> str:
        return self.status.run.kind if self.status else get_operation_kind(self.operation)

    @property
    def face(self) -> Face:
        if status := self.status:
            return Face.APPROVAL if status.awaiting else Face.HELD if status.hold else Face.RUNNING
        if self.outcome:
            return Face.ENDED
        return Face.UNKNOWN if self.is_server_silent else Face.LOST


def may_be_open(fleet: Fleet, operation: str, record: OperationRecord | None) -> bool:
    """Tell whether Temporal has to be asked. An operation that was aborted runs again if it is adopted."""
    outcome = record.outcome if record else None
    return not outcome or outcome.get("outcome") == Outcome.HELD or bool(fleet.find_open_operation(operation))


async def find_open_status(
    client: OperationsClient, fleet: Fleet, operation: str, record: OperationRecord | None
) -> OperationStatus | None:
    """Read the status of an open operation. The number of requests does not depend on the number of clusters."""
    if cluster := record and get_record_cluster(record):
        run = await client.read_latest_run(client.names.workflow(cluster, get_lock(get_operation_kind(operation))))
    elif known_status := fleet.find_open_operation(operation):
        run = known_status.run
    else:
        run = await find_indexed_run(client, operation)
    if run is None or run.operation != operation or not run.is_open:
        return None
    status = await client.read_status(run)
    return None if status.is_closed else status


async def find_indexed_run(client: OperationsClient, operation: str) -> OperationRun | None:
    """Search the server's index. It may lack an operation that has just started, so a new id is searched again."""
    while True:
        run = next((each for each in await client.list_indexed_open_runs() if each.operation == operation), None)
        if run or not 0 <= time.time() - parse_start_time(operation) < INDEX_DELAY_S:
            return run
        await asyncio.sleep(INDEX_POLL_S)


async def query_missing_plan(
    client: OperationsClient, status: OperationStatus | None, record: OperationRecord | None
) -> Plan | None:
    """Ask the workflow for a plan that another daemon has recorded.

    The copy in the store is not used: the digest does not cover its losses, so a writer there could hide one.
    """
    if status and status.progress and status.progress.digest and not (record and record.plan):
        with suppress(RPCError, WorkflowQueryFailedError):
            handle = client.get_run_handle(status.run)
            return cast("Plan", await handle.query("plan", result_type=Plan, rpc_timeout=STATUS_TIMEOUT))
    return None


def build_operation_detail(
    operation: str,
    record: OperationRecord | None,
    status: OperationStatus | None,
    plan: Plan | None,
    *,
    is_server_silent: bool,
) -> OperationDetail | None:
    """Return None if there is neither a record nor a status. Without `plan`, that of the record is used."""
    requested_at, recorded_at, actor = read_time_span(record) if record else (0.0, 0.0, None)
    if status:
        cluster, actor = status.run.cluster, status.run.actor or actor
        requested_at = parse_start_time(operation) or status.run.started_at  # as in its record and its report
    elif record:
        cluster = get_record_cluster(record)
    else:
        return None
    plan = plan or (read_plan(record) if record else None)
    if plan and status and status.awaiting:
        plan = plan.age_losses(time.time()) if plan.chosen.digest() == status.awaiting.digest else None
    return OperationDetail(
        operation=operation,
        cluster=cluster,
        actor=actor or "",
        requested_at=requested_at,
        recorded_at=recorded_at,
        record=record,
        plan=plan,
        outcome=record.outcome if record and not status else None,
        status=status,
        is_server_silent=is_server_silent,
    )
