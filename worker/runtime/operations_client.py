"""The Temporal client of all commands: start, find, follow and steer operations.

Modules that only following needs are imported there, so that they do not delay the start of an operation.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import cache
from importlib import metadata
from typing import TYPE_CHECKING, Any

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

from quorate.engine.runbook import Lock, Runbook, RunbookResult, get_lock, moves_backups
from quorate.errors import (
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
from quorate.runbooks import find_runbook, get_runbook
from quorate.schedule.temporal_names import DUE_WORKFLOWS, ServerNames
from worker.inventory_file import Settings
from worker.runtime import daemon_status
from worker.runtime.activity_status import ActivityStatus, read_activities
from worker.runtime.concurrent_queries import ask_few_at_once
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.temporal_connection import (
    RPC_TIMEOUT,
    build_known_attributes,
    build_refused_error,
    connect_temporal,
    explain_full_server_disk,
)
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES
from worker.state import state_disk
from workflows.timeouts import describe_failure

if TYPE_CHECKING:
    from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress
    from quorate.runbooks.backup import BackupProgress

STATUS_TIMEOUT = timedelta(seconds=2)
ANSWER_TIMEOUT = timedelta(seconds=30)
POLL_S = 0.3
START_S = 30.0
LISTED = 500
POLLED_S = 90  # one poll takes up to a minute


@cache
def get_version() -> str:
    """Return the installed version of Quorate."""
    try:
        return metadata.version("quorate")
    except metadata.PackageNotFoundError:
        return "unknown"


@dataclass(frozen=True, slots=True)
class OperationRun:
    """One run of an operation on the server."""

    operation: str
    cluster: str
    kind: str
    actor: str
    workflow: str
    run: str
    began: float
    state: str  # running | completed | failed | terminated | …
    version: str = ""  # of the Quorate that started it

    @property
    def open(self) -> bool:
        return self.state == "running"

    @property
    def runbook(self) -> Runbook | None:
        """The runbook; None for one of a later version, which is treated like one that changes nodes."""
        return find_runbook(self.kind)

    @property
    def changes_nodes(self) -> bool:
        return get_lock(self.kind) is Lock.NODES

    @property
    def cleans_up(self) -> bool:
        """Whether the operation cleans up after a cancel."""
        return self.runbook is None or self.runbook.cancellable

    @property
    def remembers(self) -> bool:
        """Whether its steps add to its result after it has ended. For the others they only show the last step."""
        return not moves_backups(self.kind)


@dataclass(frozen=True, slots=True)
class OperationStatus:
    """The state of an operation at one moment; `note` says why details are missing."""

    found: OperationRun
    closed: bool = False
    progress: "OperationProgress | None" = None
    hold: "Hold | None" = None
    awaiting: "AwaitedApproval | None" = None
    heard: tuple[ActivityStatus, ...] = ()
    note: str = ""
    inner: "OperationStatus | None" = None  # a running operation that the drill has started on the nodes


def format_up_command(settings: Settings) -> str:
    """Return the command that starts a daemon for these settings."""
    return f"quorate --config {settings.path} up --detach"


def build_no_daemon_error(settings: Settings) -> NoDaemon:
    return NoDaemon(
        f"no daemon runs for {settings.state}, so no operation can start", next=format_up_command(settings)
    )


def get_server_address(settings: Settings) -> str:
    """Return the address in the inventory, or that of the server that the daemon started last."""
    return settings.inventory.temporal.address or str(
        daemon_status.read_status_file(settings.state / "temporal.json").get("address", "")
    )


async def wait_for_client(settings: Settings) -> Client:
    """Connect, and wait for a daemon that is just starting. NoDaemon if there is no server."""
    remote = settings.inventory.temporal.address
    deadline = time.monotonic() + START_S
    while True:
        if not remote and not daemon_status.is_daemon_running(settings):
            raise build_no_daemon_error(settings)
        try:
            return await connect_client(settings)
        except Unreachable as error:
            starting = daemon_status.is_daemon_running(settings) and not isinstance(error, Denied)
            if time.monotonic() > deadline or (remote and not starting):
                raise
        await asyncio.sleep(POLL_S)


async def connect_client(settings: Settings) -> Client:
    if not (there := get_server_address(settings)):
        raise Unreachable(
            f"no Temporal server has been started for {settings.state} yet", next=format_up_command(settings)
        )
    return await connect_temporal(settings, there, get_silent_runtime())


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

    async def begin(self, kind: str, request: Any) -> OperationRun:
        """Start an operation.

        Busy names the operation that holds the cluster. A repeated call starts it only once.
        """
        await self.ready()
        self.recordable(request.operation)
        memo = {"operation": request.operation, "cluster": request.cluster, "kind": kind, "actor": request.actor}
        memo |= {"version": get_version()}
        values = dict(zip(SEARCH_ATTRIBUTES, (request.cluster, kind, request.operation), strict=True))
        names = self.names
        workflow = names.workflow(request.cluster, get_lock(kind))
        try:
            await self.client.start_workflow(
                kind,
                request,
                id=workflow,
                task_queue=await self.queue_for(kind),
                id_conflict_policy=WorkflowIDConflictPolicy.FAIL,
                memo=memo,
                search_attributes=await build_known_attributes(self.client, values),
                static_summary=f"{request.operation} by {request.actor}",
                rpc_timeout=ANSWER_TIMEOUT,
            )
        except WorkflowAlreadyStartedError:
            pass  # perhaps started by our own call, whose answer was lost: the memo tells
        except RPCError as error:
            raise build_refused_error(self.settings, get_server_address(self.settings), error) from error
        found = await self.current(workflow)
        if found is None or found.operation != request.operation:
            other = found.operation if found else "another operation"
            raise Busy(f"{other} runs on {request.cluster}", next=f"quorate watch {other}")
        return found

    async def queue_for(self, kind: str) -> str:
        """Return the queue. Backups have their own, unless the daemon is of a version with a single queue."""
        names = self.names
        apart = moves_backups(kind) and await self.polled_by(names.streams_queue)
        return names.streams_queue if apart else names.steps_queue

    async def ready(self) -> None:
        """Check that a worker polls. Our own daemon reports that itself; for others the server is asked."""
        deadline = time.monotonic() + START_S
        while not daemon_status.is_daemon_ready(self.settings):
            if self.settings.inventory.temporal.address and await self.pollers(self.names):
                return
            if not daemon_status.is_daemon_running(self.settings):
                raise NoDaemon(self.nobody(), next=format_up_command(self.settings))
            if time.monotonic() > deadline:
                raise NoDaemon(
                    f"the daemon for {self.settings.state} is still starting", next=format_up_command(self.settings)
                )
            await asyncio.sleep(POLL_S)

    def nobody(self) -> str:
        """Say that no daemon polls for work."""
        if where := self.settings.inventory.temporal.address:
            return f"no daemon is connected to Temporal at {where}"
        return f"no daemon runs for {self.settings.state}"

    def recordable(self, operation: str) -> None:
        """Refuse if the embedded server cannot write. It would still start an operation if its log had space left."""
        if why := explain_full_server_disk(self.settings):
            raise Unreachable(
                f"{operation} was not started: {why}", next=state_disk.format_disk_remedy(self.settings.state)
            )

    async def pollers(self, names: ServerNames) -> tuple[str, ...]:
        """Return the daemons that polled recently. The server remembers one that has ended for minutes."""
        return await self.polled_by(names.steps_queue)

    async def polled_by(self, name: str) -> tuple[str, ...]:
        """Return the workers that polled this queue for workflow tasks."""
        queue = TaskQueue(name=name)
        request = DescribeTaskQueueRequest(
            namespace=self.client.namespace, task_queue=queue, task_queue_type=TaskQueueType.TASK_QUEUE_TYPE_WORKFLOW
        )
        seen = await self.client.workflow_service.describe_task_queue(request, timeout=RPC_TIMEOUT)
        return tuple(each.identity for each in seen.pollers if time.time() - each.last_access_time.seconds < POLLED_S)

    async def current(self, workflow: str) -> OperationRun | None:
        """Return the latest run with a fixed workflow id."""
        try:
            seen = await self.client.get_workflow_handle(workflow).describe(rpc_timeout=RPC_TIMEOUT)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            raise
        return await read_operation_run(seen)

    def locks(self) -> list[str]:
        """Return the fixed workflow ids of every cluster of the inventory."""
        names = self.names
        return [names.workflow(name, lock) for name in self.settings.inventory.clusters for lock in Lock]

    async def open(self) -> tuple[OperationRun, ...]:
        """Return the running operations of every cluster of the inventory."""
        seen = await ask_few_at_once(self.current, self.locks())
        return tuple(each for each in seen if each and each.open)

    async def unfinished(self) -> tuple[OperationRun, ...]:
        """Return everything that a daemon would continue, also of clusters that the inventory no longer has."""
        seen = {each.run: each for each in (*await self._listed(), *await self.open())}
        return tuple(seen.values())

    async def listed(self) -> tuple[OperationRun, ...]:
        """Like `open`, but with one request for any number of clusters. The newest operations may be missing."""
        ours = set(self.locks())
        return tuple(each for each in await self._listed() if each.workflow in ours)

    async def _listed(self) -> list[OperationRun]:
        query = f"WorkflowId STARTS_WITH '{self.names.prefix}' AND ExecutionStatus = 'Running'"
        return [await read_operation_run(each) async for each in self.client.list_workflows(query)]

    async def list_recent(self, limit: int = 0) -> tuple[OperationRun, ...]:
        """Return the newest operations that the server still has: at most `limit`, and never more than LISTED.

        A scheduled run is represented by the operation that it started.
        """
        due = " AND ".join(f"WorkflowType != '{each}'" for each in DUE_WORKFLOWS)
        query = f"WorkflowId STARTS_WITH '{self.names.prefix}' AND {due}"
        limit = min(limit or LISTED, LISTED)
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
            [await read_operation_run(each) async for each in self.client.list_workflows(query, limit=LISTED)]
        )

    async def find(self, operation: str) -> OperationRun:
        """Find an operation among the latest runs, then among all that the server still has."""
        for each in await ask_few_at_once(self.current, self.locks()):
            if each and each.operation == operation:
                return each
        for older in await self.list_recent():
            if older.operation == operation:
                return older
        raise BadInput(f"there is no operation {operation}", next="quorate operations ls")

    def handle(self, found: OperationRun) -> WorkflowHandle[Any, Any]:
        return self.handle_of(found.workflow, found.run, (found.runbook or get_runbook("restore")).result)

    def handle_of(self, workflow: str, run: str | None, result: Any = None) -> WorkflowHandle[Any, Any]:
        return self.client.get_workflow_handle(workflow, run_id=run, result_type=result)

    async def watch(
        self, found: OperationRun, patience_s: float, poll_s: float = POLL_S
    ) -> AsyncIterator[OperationStatus]:
        """Yield the status until the operation is closed or held, also while the server is silent at times.

        StillRunning at the deadline. The first status comes after a delay, because loading and querying would slow
        down an operation that has just started.
        """
        deadline = time.monotonic() + patience_s
        last = OperationStatus(found)
        async with self.ending(found) as ended:
            await asyncio.wait([ended], timeout=POLL_S)
            while True:
                try:
                    last = await self.glimpse(found, last)
                except (RPCError, RuntimeError):
                    last = OperationStatus(found, progress=last.progress, note=self.why_no_answer())
                    await self.reconnect()
                yield last
                if last.closed or last.hold:
                    return
                if time.monotonic() >= deadline:
                    raise StillRunning(
                        f"{found.operation} still runs after {patience_s:.0f} s",
                        next=f"quorate watch {found.operation}",
                    )
                await (asyncio.sleep(poll_s) if ended.done() else asyncio.wait([ended], timeout=poll_s))

    @asynccontextmanager
    async def ending(self, found: OperationRun) -> AsyncIterator["asyncio.Future[Any]"]:
        """Yield a future that is done when the operation ends.

        A failed request also completes it, and is not repeated.
        """
        ended = asyncio.ensure_future(self.handle_of(found.workflow, found.run).result(rpc_timeout=ANSWER_TIMEOUT))
        try:
            yield ended
        finally:
            ended.cancel()
            await asyncio.gather(ended, return_exceptions=True)

    async def glimpse(self, found: OperationRun, last: OperationStatus) -> OperationStatus:
        """Read the status: one describe, which needs no worker, and one query, which does."""
        from quorate.engine.operation import AwaitedApproval, Hold

        seen = await self.handle(found).describe(rpc_timeout=RPC_TIMEOUT)
        closed = seen.status is not WorkflowExecutionStatus.RUNNING
        progress = await self.progress(found) if found.remembers or not closed else None
        shown = progress or last.progress
        if shown and not found.remembers and seen.status is WorkflowExecutionStatus.COMPLETED:
            shown = finish_running_step(shown)
        note = "" if progress or closed else await self.why_no_progress()
        return OperationStatus(
            found=found,
            closed=closed,
            progress=shown,
            hold=await seen.memo_value("hold", None, type_hint=Hold),
            awaiting=await seen.memo_value("awaiting", None, type_hint=AwaitedApproval),
            heard=await read_activities(seen, shown),
            note=note,
            inner=await self.begun_by(found) if found.kind == "drill" and not closed else None,
        )

    async def begun_by(self, drill: OperationRun) -> OperationStatus | None:
        """Return the running operation that a drill has started on the nodes."""
        handle = self.client.get_workflow_handle(self.names.workflow(drill.cluster, Lock.NODES))
        try:
            seen = await handle.describe(rpc_timeout=RPC_TIMEOUT)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            raise
        if seen.status is not WorkflowExecutionStatus.RUNNING or seen.parent_id != drill.workflow:
            return None
        return await self.glimpse_of(await read_operation_run(seen))

    async def glimpse_of(self, found: OperationRun) -> OperationStatus:
        return await self.glimpse(found, OperationStatus(found))

    async def progress(self, found: OperationRun) -> "OperationProgress | None":
        """Query the progress; None if no worker answers."""
        from quorate.engine.operation import OperationProgress
        from quorate.runbooks.backup import BackupProgress

        kind: Any = BackupProgress if found.kind == "backup" else OperationProgress
        try:
            answer = await self.handle(found).query("progress", result_type=kind, rpc_timeout=STATUS_TIMEOUT)
        except (RPCError, WorkflowQueryFailedError, WorkflowQueryRejectedError):
            return None
        return convert_backup_progress(answer) if isinstance(answer, BackupProgress) else answer

    def why_no_answer(self) -> str:
        """Say why the server does not answer; the embedded one ends with its daemon."""
        if self.settings.inventory.temporal.address or daemon_status.is_daemon_running(self.settings):
            return f"Temporal at {get_server_address(self.settings)} does not answer; still trying"
        return self.waits_for_daemon()

    async def why_no_progress(self) -> str:
        """Say why there is no progress, although the server has the operation: no daemon answers."""
        remote = self.settings.inventory.temporal.address
        if daemon_status.is_daemon_running(self.settings) or (remote and await self.pollers(self.names)):
            return "the daemon did not answer in time; still trying"
        return self.waits_for_daemon()

    def waits_for_daemon(self) -> str:
        return f"{self.nobody()}, and the operation waits for one: {format_up_command(self.settings)}"

    async def reconnect(self) -> None:
        """Connect again, because a restarted server may have another address."""
        try:
            self.client = await connect_client(self.settings)
        except Unreachable:
            return

    async def result(self, found: OperationRun) -> RunbookResult:
        """Return the result, or raise the failure as an error of Quorate."""
        deadline = time.monotonic() + START_S
        while True:
            try:
                answer: RunbookResult = await self.handle(found).result(rpc_timeout=ANSWER_TIMEOUT)
            except WorkflowFailureError as error:
                raise build_failure(found, error.cause) from error
            except RPCError:
                if time.monotonic() > deadline:
                    raise
                await self.reconnect()
                await asyncio.sleep(POLL_S)
            else:
                return answer

    async def update(self, found: OperationRun, name: str, argument: Any, update_id: str | None = None) -> Any:
        """Send an update. Refusal has the operation's own message. After a timeout the effect is unknown."""
        try:
            return await self.handle(found).execute_update(name, argument, id=update_id, rpc_timeout=ANSWER_TIMEOUT)
        except WorkflowUpdateFailedError as error:
            cause = error.cause
            said, kind = (cause.message, cause.type) if isinstance(cause, ApplicationError) else (str(cause), "")
            refusal = NotApproved if kind == NotApproved.kind else Refusal
            raise refusal(f"{found.operation}: {said}", next=f"quorate watch {found.operation}") from error
        except WorkflowUpdateRPCTimeoutOrCancelledError:
            raise NoDaemon(
                f"{found.operation}: no daemon answered in time", next=format_up_command(self.settings)
            ) from None
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                raise Refusal(
                    f"{found.operation} has ended", next=f"quorate operations show {found.operation}"
                ) from error
            raise Unreachable(f"{found.operation}: {error.message}", next=format_up_command(self.settings)) from error


@asynccontextmanager
async def connect_operations(settings: Settings) -> AsyncIterator[OperationsClient]:
    """Connect, and convert unexpected errors of the server to errors of Quorate."""
    try:
        yield OperationsClient(settings, await wait_for_client(settings))
    except RPCError as error:
        raise build_refused_error(settings, get_server_address(settings), error) from error


async def read_operation_run(seen: WorkflowExecution) -> OperationRun:
    memo: Mapping[str, Any] = await seen.memo()
    return OperationRun(
        operation=str(memo.get("operation", "")),
        cluster=str(memo.get("cluster", "")),
        kind=str(memo.get("kind", seen.workflow_type)),
        actor=str(memo.get("actor", "")),
        workflow=seen.id,
        run=seen.run_id or "",
        began=seen.start_time.timestamp(),
        state=seen.status.name.lower() if seen.status else "unknown",
        version=str(memo.get("version", "")),
    )


def finish_running_step(seen: "OperationProgress") -> "OperationProgress":
    """Mark the running step as done: the workflow has completed."""
    return replace(
        seen,
        steps=tuple(replace(step, state="done") if step.state == "running" else step for step in seen.steps),
    )


def convert_backup_progress(seen: "BackupProgress") -> "OperationProgress":
    """Convert the progress of a backup, which has one step at a time on one node."""
    from quorate.engine.operation import OperationProgress, StepRecord
    from quorate.runbooks.backup import BACKUP_STEPS

    done = tuple(StepRecord(step.key, "cluster", "done") for step in BACKUP_STEPS[: seen.number - 1])
    return OperationProgress(
        operation=seen.operation,
        phase="running",
        title=seen.title,
        steps=(*done, StepRecord(seen.step, "cluster", "running")),
        titles={step.key: step.title for step in BACKUP_STEPS},
    )


def build_failure(found: OperationRun, cause: BaseException | None) -> QuorateError:
    """Rebuild the error of Quorate that the activity raised."""
    if not isinstance(cause, ApplicationError):
        return Failed(f"{found.operation}: {describe_failure(cause)}")
    by_kind = {kind.kind: kind for kind in list_error_kinds()}
    following = str(cause.details[1]) if len(cause.details) > 1 else ""
    return by_kind.get(cause.type or "", Failed)(cause.message, next=following)
