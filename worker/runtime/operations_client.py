"""The Temporal client of all commands: start, find, follow and steer operations.

Modules that only following needs are imported late, so that they do not delay the start of an operation.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import cache
from importlib import metadata
from typing import Any

from temporalio.api.enums.v1 import TaskQueueType
from temporalio.api.taskqueue.v1 import TaskQueue
from temporalio.api.workflowservice.v1 import DescribeTaskQueueRequest
from temporalio.client import (
    Client,
    WorkflowExecution,
    WorkflowExecutionStatus,
    WorkflowFailureError,
    WorkflowHandle,
    WorkflowQueryFailedError,
    WorkflowQueryRejectedError,
    WorkflowUpdateFailedError,
    WorkflowUpdateRPCTimeoutOrCancelledError,
)
from temporalio.common import WorkflowIDConflictPolicy
from temporalio.exceptions import ApplicationError, WorkflowAlreadyStartedError
from temporalio.runtime import Runtime, TelemetryConfig
from temporalio.service import RPCError, RPCStatusCode

from quorate.common.advice import NO_ADVICE, Advice, advise, decode_advice
from quorate.common.errors import (
    BadInput,
    Busy,
    Denied,
    Failed,
    NoDaemon,
    NotApproved,
    QuorateError,
    Refusal,
    StillRunning,
    Unreachable,
    list_error_kinds,
)
from quorate.engine.procedure import load_procedure
from quorate.engine.temporal_names import ServerNames
from quorate.inventory.daemon_settings import LARGE_FLEET_ABOVE
from quorate.runbooks.row import Lock, RunbookResult
from quorate.runbooks.table import get_abilities, get_lock, get_runbook, moves_backups
from worker.inventory_file import Settings
from worker.runtime import daemon_status
from worker.runtime.activity_status import read_activities
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operation_status import OperationRun as OperationRun  # noqa: PLC0414 - the client returns it
from worker.runtime.operation_status import OperationStatus as OperationStatus  # noqa: PLC0414
from worker.runtime.operation_status import build_operation_run
from worker.runtime.run_index import IS_RUNNING, LIST_LIMIT, NO_SCHEDULED_RUNS, build_run_query
from worker.runtime.temporal_connection import (
    RPC_TIMEOUT,
    build_refused_error,
    build_search_attributes,
    connect_temporal,
    explain_full_server_disk,
    query_few_at_once,
)
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES
from worker.state import state_directory
from worker.state.state_files import read_json_object
from workflows.timeouts import describe_failure
lazy from quorate.backup_runbooks.backup import BACKUP_STEPS, BackupProgress
lazy from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress, StepRecord

STATUS_TIMEOUT = timedelta(seconds=2)
ANSWER_TIMEOUT = timedelta(seconds=30)
POLL_S = 0.3
START_S = 30.0
POLLER_AGE_S = 90  # one poll takes up to a minute


@cache
def get_version() -> str:
    """Return the installed version of Quorate."""
    try:
        return metadata.version("quorate")
    except metadata.PackageNotFoundError:
        return "unknown"


def advise_up(settings: Settings) -> Advice:
    """Return the command that starts a daemon for these settings."""
    return settings.advise("up --detach")


def build_no_daemon_error(settings: Settings) -> NoDaemon:
    return NoDaemon(f"no daemon runs for {settings.state}, so no operation can start", next=advise_up(settings))


def get_server_address(settings: Settings) -> str:
    """Return the address in the inventory, or that of the server that the daemon started last."""
    return settings.inventory.temporal.address or str(
        read_json_object(settings.state / "temporal.json").get("address", "")
    )


async def wait_for_client(settings: Settings) -> Client:
    """Connect, and wait for a daemon that is just starting. NoDaemon if there is no server."""
    external_address = settings.inventory.temporal.address
    deadline = time.monotonic() + START_S
    while True:
        if not external_address and not daemon_status.is_daemon_running(settings):
            raise build_no_daemon_error(settings)
        try:
            return await connect_client(settings)
        except Unreachable as error:
            is_starting = daemon_status.is_daemon_running(settings) and not isinstance(error, Denied)
            if time.monotonic() > deadline or (external_address and not is_starting):
                raise
        await asyncio.sleep(POLL_S)


async def connect_client(settings: Settings) -> Client:
    if not (address := get_server_address(settings)):
        raise Unreachable(f"no Temporal server has been started for {settings.state} yet", next=advise_up(settings))
    return await connect_temporal(settings, address, get_silent_runtime())


@cache
def get_silent_runtime() -> Runtime:
    """Return a runtime without logs.

    Temporal's core writes warnings to standard output, which is for the command's output.
    """
    return Runtime(telemetry=TelemetryConfig(logging=None))


@dataclass(slots=True)
class OperationsClient:
    """The connection of one command to the server."""

    settings: Settings
    client: Client

    @property
    def names(self) -> ServerNames:
        return read_ownership(self.settings).names

    async def start_operation(self, kind: str, request: Any) -> OperationRun:
        """Start an operation.

        Busy names the operation that holds the cluster. A repeated call starts it only once.
        """
        await self.wait_for_worker()
        self.check_server_disk(request.operation)
        memo = {"operation": request.operation, "cluster": request.cluster, "kind": kind, "actor": request.actor}
        memo |= {"version": get_version()}
        attributes = dict(zip(SEARCH_ATTRIBUTES, (request.cluster, kind, request.operation), strict=True))
        names = self.names
        workflow_id = names.workflow(request.cluster, get_lock(kind))
        try:
            await self.client.start_workflow(
                kind,
                request,
                id=workflow_id,
                task_queue=names.streams_queue if moves_backups(kind) else names.steps_queue,
                id_conflict_policy=WorkflowIDConflictPolicy.FAIL,
                memo=memo,
                search_attributes=await build_search_attributes(self.client, attributes),
                static_summary=f"{request.operation} by {request.actor}",
                rpc_timeout=ANSWER_TIMEOUT,
            )
        except WorkflowAlreadyStartedError:
            pass  # perhaps started by this same call, whose answer was lost: the memo tells
        except RPCError as error:
            raise build_refused_error(self.settings, get_server_address(self.settings), error) from error
        run = await self.read_latest_run(workflow_id)
        if run is None or run.operation != request.operation:
            holder = run.operation if run else "another operation"
            raise Busy(f"{holder} runs on {request.cluster}", next=advise(f"watch {holder}"))
        return run

    async def wait_for_worker(self) -> None:
        """Check that a worker polls. This machine's daemon reports that itself; for others the server is asked."""
        deadline = time.monotonic() + START_S
        while not daemon_status.is_daemon_ready(self.settings):
            if self.settings.inventory.temporal.address and await self.list_pollers(self.names):
                return
            if not daemon_status.is_daemon_running(self.settings):
                raise NoDaemon(self.describe_missing_daemon(), next=advise_up(self.settings))
            if time.monotonic() > deadline:
                raise NoDaemon(
                    f"the daemon for {self.settings.state} is still starting", next=advise_up(self.settings)
                )
            await asyncio.sleep(POLL_S)

    def describe_missing_daemon(self) -> str:
        """Say that no daemon polls for work."""
        if address := self.settings.inventory.temporal.address:
            return f"no daemon is connected to Temporal at {address}"
        return f"no daemon runs for {self.settings.state}"

    def check_server_disk(self, operation: str) -> None:
        """Refuse if the embedded server cannot write. It would still start an operation if its log had space left."""
        if reason := explain_full_server_disk(self.settings):
            raise Unreachable(
                f"{operation} was not started: {reason}",
                next=state_directory.advise_freeing_disk(self.settings.state),
            )

    async def list_pollers(self, names: ServerNames) -> tuple[str, ...]:
        """Return the daemons that polled recently. The server remembers one that has ended for minutes."""
        queue = TaskQueue(name=names.steps_queue)
        request = DescribeTaskQueueRequest(
            namespace=self.client.namespace, task_queue=queue, task_queue_type=TaskQueueType.TASK_QUEUE_TYPE_WORKFLOW
        )
        response = await self.client.workflow_service.describe_task_queue(request, timeout=RPC_TIMEOUT)
        return tuple(
            each.identity for each in response.pollers if time.time() - each.last_access_time.seconds < POLLER_AGE_S
        )

    async def read_latest_run(self, workflow_id: str) -> OperationRun | None:
        """Return the latest run with a fixed workflow id."""
        try:
            description = await self.client.get_workflow_handle(workflow_id).describe(rpc_timeout=RPC_TIMEOUT)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            raise
        return await read_operation_run(description)

    def list_lock_ids(self) -> list[str]:
        """Return the fixed workflow ids of every cluster of the inventory."""
        names = self.names
        return [names.workflow(name, lock) for name in self.settings.inventory.clusters for lock in Lock]

    async def list_open_runs(self) -> tuple[OperationRun, ...]:
        """Return the running operations of every cluster of the inventory.

        Each lock takes a request, so for a large fleet the server's index says which locks are worth one.
        """
        lock_ids = self.list_lock_ids()
        if len(self.settings.inventory.clusters) > LARGE_FLEET_ABOVE:
            lock_ids = sorted({each.workflow_id for each in await self.list_indexed_open_runs()})
        runs = await query_few_at_once(self.read_latest_run, lock_ids)
        return tuple(each for each in runs if each and each.is_open)

    async def list_unfinished_runs(self) -> tuple[OperationRun, ...]:
        """Return everything that a daemon would continue, also of clusters that the inventory no longer has."""
        runs = {each.run_id: each for each in (*await self._query_open_runs(), *await self.list_open_runs())}
        return tuple(runs.values())

    async def list_indexed_open_runs(self) -> tuple[OperationRun, ...]:
        """Return the running operations with one request to the server's index, which may lack the newest."""
        lock_ids = set(self.list_lock_ids())
        return tuple(each for each in await self._query_open_runs(NO_SCHEDULED_RUNS) if each.workflow_id in lock_ids)

    async def _query_open_runs(self, *conditions: str) -> list[OperationRun]:
        query = build_run_query(self.names, IS_RUNNING, *conditions)
        return [await read_operation_run(each) async for each in self.client.list_workflows(query)]

    async def list_recent_runs(self, limit: int = 0) -> tuple[OperationRun, ...]:
        """Return the newest operations that the server still has: at most `limit`, and never more than LIST_LIMIT.

        A scheduled run is represented by the operation that it started.
        """
        query = build_run_query(self.names, NO_SCHEDULED_RUNS)
        limit = min(limit or LIST_LIMIT, LIST_LIMIT)
        return tuple(
            [
                await read_operation_run(each)
                async for each in self.client.list_workflows(query, limit=limit, page_size=limit)
            ]
        )

    async def list_node_operations(self, cluster: str) -> tuple[OperationRun, ...]:
        """Return the newest operations on a cluster's nodes, also those that have ended."""
        query = f"WorkflowId = '{self.names.workflow(cluster, Lock.NODES)}'"
        return tuple(
            [await read_operation_run(each) async for each in self.client.list_workflows(query, limit=LIST_LIMIT)]
        )

    async def find_run(self, operation: str) -> OperationRun:
        """Find an operation among the latest runs, then among all that the server still has."""
        for each in await query_few_at_once(self.read_latest_run, self.list_lock_ids()):
            if each and each.operation == operation:
                return each
        for older_run in await self.list_recent_runs():
            if older_run.operation == operation:
                return older_run
        raise BadInput(f"there is no operation {operation}", next=advise("operations ls"))

    def get_run_handle(self, run: OperationRun) -> WorkflowHandle[Any, Any]:
        return self.get_workflow_handle(
            run.workflow_id, run.run_id, load_procedure(run.runbook or get_runbook("restore")).result
        )

    def get_workflow_handle(
        self, workflow_id: str, run_id: str | None, result_type: Any = None
    ) -> WorkflowHandle[Any, Any]:
        return self.client.get_workflow_handle(workflow_id, run_id=run_id, result_type=result_type)

    async def watch_status(
        self, run: OperationRun, timeout_s: float, poll_s: float = POLL_S
    ) -> AsyncIterator[OperationStatus]:
        """Yield the status until the operation is closed or held, also while the server is silent at times.

        StillRunning at the deadline. The first status comes after a delay, because loading and querying would slow
        down an operation that has just started.
        """
        deadline = time.monotonic() + timeout_s
        status = OperationStatus(run)
        async with self.track_end(run) as end:
            await asyncio.wait([end], timeout=POLL_S)
            while True:
                try:
                    status = await self.refresh_status(run, status)
                except RPCError, RuntimeError:
                    status = OperationStatus(run, progress=status.progress, note=self.explain_silent_server())
                    await self.reconnect()
                yield status
                if status.is_closed or status.hold:
                    return
                if time.monotonic() >= deadline:
                    raise StillRunning(
                        f"{run.operation} still runs after {timeout_s:.0f} s",
                        next=advise("watch", run.operation),
                    )
                await (asyncio.sleep(poll_s) if end.done() else asyncio.wait([end], timeout=poll_s))

    @asynccontextmanager
    async def track_end(self, run: OperationRun) -> AsyncIterator[asyncio.Future[Any]]:
        """Yield a future that is done when the operation ends.

        A failed request also completes it, and is not repeated.
        """
        end = asyncio.ensure_future(
            self.get_workflow_handle(run.workflow_id, run.run_id).result(rpc_timeout=ANSWER_TIMEOUT)
        )
        try:
            yield end
        finally:
            end.cancel()
            await asyncio.gather(end, return_exceptions=True)

    async def refresh_status(self, run: OperationRun, previous: OperationStatus) -> OperationStatus:
        """Read the status: one describe, which needs no worker, and one query, which does."""
        description = await self.get_run_handle(run).describe(rpc_timeout=RPC_TIMEOUT)
        is_closed = description.status is not WorkflowExecutionStatus.RUNNING
        progress = await self.query_progress(run) if run.has_step_history or not is_closed else None
        last_progress = progress or previous.progress
        if last_progress and not run.has_step_history and description.status is WorkflowExecutionStatus.COMPLETED:
            last_progress = finish_running_step(last_progress)
        note = "" if progress or is_closed else await self.explain_missing_progress()
        hold = await description.memo_value("hold", None, type_hint=Hold)
        if hold and progress and progress.hold and progress.hold.number == hold.number:
            hold = replace(hold, is_undoing=progress.hold.is_undoing)  # the memo of an older version lacks it
        return OperationStatus(
            run=run,
            is_closed=is_closed,
            progress=last_progress,
            hold=hold,
            awaiting=await description.memo_value("awaiting", None, type_hint=AwaitedApproval),
            activities=await read_activities(description, last_progress),
            note=note,
            child=await self.read_child_status(run)
            if get_abilities(run.kind).runs_scenario and not is_closed
            else None,
        )

    async def read_child_status(self, drill: OperationRun) -> OperationStatus | None:
        """Return the running operation that a drill has started on the nodes."""
        handle = self.client.get_workflow_handle(self.names.workflow(drill.cluster, Lock.NODES))
        try:
            description = await handle.describe(rpc_timeout=RPC_TIMEOUT)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            raise
        if description.status is not WorkflowExecutionStatus.RUNNING or description.parent_id != drill.workflow_id:
            return None
        return await self.read_status(await read_operation_run(description))

    async def read_status(self, run: OperationRun) -> OperationStatus:
        return await self.refresh_status(run, OperationStatus(run))

    async def query_progress(self, run: OperationRun) -> OperationProgress | None:
        """Query the progress; None if no worker answers."""
        result_type: Any = BackupProgress if get_abilities(run.kind).stores_backup else OperationProgress
        try:
            answer = await self.get_run_handle(run).query(
                "progress", result_type=result_type, rpc_timeout=STATUS_TIMEOUT
            )
        except RPCError, WorkflowQueryFailedError, WorkflowQueryRejectedError:
            return None
        return convert_backup_progress(answer) if isinstance(answer, BackupProgress) else answer

    def explain_silent_server(self) -> str:
        """Say why the server does not answer; the embedded one ends with its daemon."""
        if self.settings.inventory.temporal.address or daemon_status.is_daemon_running(self.settings):
            return f"Temporal at {get_server_address(self.settings)} does not answer; still trying"
        return self.describe_wait_for_daemon()

    async def explain_missing_progress(self) -> str:
        """Say why there is no progress, although the server has the operation: no daemon answers."""
        external_address = self.settings.inventory.temporal.address
        if daemon_status.is_daemon_running(self.settings) or (
            external_address and await self.list_pollers(self.names)
        ):
            return "the daemon did not answer in time; still trying"
        return self.describe_wait_for_daemon()

    def describe_wait_for_daemon(self) -> str:
        return f"{self.describe_missing_daemon()}, and the operation waits for one: {advise_up(self.settings)}"

    async def reconnect(self) -> None:
        """Connect again, because a restarted server may have another address."""
        try:
            self.client = await connect_client(self.settings)
        except Unreachable:
            return

    async def read_result(self, run: OperationRun) -> RunbookResult:
        """Return the result, or raise the failure as an error of Quorate."""
        deadline = time.monotonic() + START_S
        while True:
            try:
                result: RunbookResult = await self.get_run_handle(run).result(rpc_timeout=ANSWER_TIMEOUT)
            except WorkflowFailureError as error:
                raise build_failure(run, error.cause) from error
            except RPCError:
                if time.monotonic() > deadline:
                    raise
                await self.reconnect()
                await asyncio.sleep(POLL_S)
            else:
                return result

    async def has_update_succeeded(self, run: OperationRun, update_id: str) -> bool | None:
        """Tell whether the update with this id has succeeded or failed; None if the server knows no outcome."""
        try:
            await self.get_run_handle(run).get_update_handle(update_id).result(rpc_timeout=RPC_TIMEOUT)
        except WorkflowUpdateFailedError:
            return False
        except RPCError, WorkflowUpdateRPCTimeoutOrCancelledError:
            return None
        return True

    async def send_update(self, run: OperationRun, name: str, *arguments: Any, update_id: str | None = None) -> Any:
        """Send an update. Refusal has the operation's own message. After a timeout the effect is unknown."""
        try:
            return await self.get_run_handle(run).execute_update(
                name, args=arguments, id=update_id, rpc_timeout=ANSWER_TIMEOUT
            )
        except WorkflowUpdateFailedError as error:
            cause = error.cause
            message, kind = (cause.message, cause.type) if isinstance(cause, ApplicationError) else (str(cause), "")
            error_class = NotApproved if kind == NotApproved.kind else Refusal
            raise error_class(f"{run.operation}: {message}", next=advise("watch", run.operation)) from error
        except WorkflowUpdateRPCTimeoutOrCancelledError:
            raise NoDaemon(f"{run.operation}: no daemon answered in time", next=advise_up(self.settings)) from None
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                raise Refusal(f"{run.operation} has ended", next=advise("operations show", run.operation)) from error
            raise Unreachable(f"{run.operation}: {error.message}", next=advise_up(self.settings)) from error


@asynccontextmanager
async def connect_operations(settings: Settings) -> AsyncIterator[OperationsClient]:
    """Connect, and convert unexpected errors of the server to errors of Quorate."""
    try:
        yield OperationsClient(settings, await wait_for_client(settings))
    except RPCError as error:
        raise build_refused_error(settings, get_server_address(settings), error) from error


async def read_operation_run(execution: WorkflowExecution) -> OperationRun:
    return build_operation_run(
        await execution.memo(),
        workflow_type=execution.workflow_type,
        workflow_id=execution.id,
        run_id=execution.run_id or "",
        started_at=execution.start_time.timestamp(),
        state=execution.status.name.lower() if execution.status else "unknown",
    )


def finish_running_step(progress: OperationProgress) -> OperationProgress:
    """Mark the running step as done: the workflow has completed."""
    return replace(
        progress,
        steps=tuple(replace(step, state="done") if step.state == "running" else step for step in progress.steps),
    )


def convert_backup_progress(progress: BackupProgress) -> OperationProgress:
    """Convert the progress of a backup, which has one step at a time on one node."""
    done_steps = tuple(StepRecord(step.key, "cluster", "done") for step in BACKUP_STEPS[: progress.number - 1])
    return OperationProgress(
        operation=progress.operation,
        phase="running",
        title=progress.title,
        steps=(*done_steps, StepRecord(progress.step, "cluster", "running")),
        titles={step.key: step.title for step in BACKUP_STEPS},
    )


def build_failure(run: OperationRun, cause: BaseException | None) -> QuorateError:
    """Rebuild the error of Quorate that the activity raised."""
    if not isinstance(cause, ApplicationError):
        return Failed(f"{run.operation}: {describe_failure(cause)}")
    by_kind = {kind.kind: kind for kind in list_error_kinds()}
    advice = decode_advice(str(cause.details[1])) if len(cause.details) > 1 else NO_ADVICE
    return by_kind.get(cause.type or "", Failed)(cause.message, next=advice)
