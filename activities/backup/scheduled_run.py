"""Checks right before a scheduled run: what else runs on the cluster, and for a backup a free place."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

from temporalio import activity
from temporalio.api.enums.v1 import PendingActivityState
from temporalio.client import Client, WorkflowExecutionStatus
from temporalio.service import RPCError, RPCStatusCode

from quorate.admission.scheduled_runs import BEGIN_SIGNAL, PLACE_ACTIVITY, SERVING_MEMO, ScheduleSituation
from quorate.common.errors import Unreachable
from quorate.engine.temporal_names import ServerNames
from quorate.runbooks.table import get_operation_abilities

ANSWER_TIMEOUT = timedelta(seconds=4)
PUT_OFF_S = 60.0  # the longest delay for steps on nodes, because those of a drill may take hours
BEAT_S = 1.0  # how soon a place is free after its backup has ended
STALLED_S = 6.0  # without progress; then the next backup begins beside this one
STALL_CHECKS = 3  # within that time
BUSY_LATE_S = 0.25  # a check that ends so much too late shows that the machine is busy
BUSY_WEIGHT = 0.2  # of a check while the daemon is busy
BUSY_CORES = 0.6  # a daemon that uses more may itself be the cause, and another backup would only slow it further


@dataclass(frozen=True)
class PreflightActivities:
    """`attributes` returns those of our search attributes that the server has, in their order.

    `is_changing_nodes` tells whether this daemon runs steps on nodes at the moment.
    """

    attributes: Callable[[Client], Awaitable[tuple[str, ...]]]
    is_changing_nodes: Callable[[], bool] = lambda: False
    put_off_s: float = PUT_OFF_S
    stalled_s: float = STALLED_S

    @activity.defn(name="due.situation")
    async def situation(self, cluster: str) -> ScheduleSituation:
        """Return what runs on the cluster. It runs in the event loop, like the client."""
        return await self._look(cluster, beside_held=False)

    async def _look(self, cluster: str, *, beside_held: bool) -> ScheduleSituation:
        client, ours = activity.client(), ServerNames.of(activity.info().workflow_id or "")
        holder, backup, names = await asyncio.gather(
            find_running_operation(client, ours.workflow(cluster, "op")),
            find_running_operation(client, ours.workflow(cluster, "backup")),
            self.attributes(client),
        )
        why_not = find_start_refusal(holder, backup, beside_held=beside_held)
        return ScheduleSituation(why_not, names, holder.name if holder else "")

    @activity.defn(name=PLACE_ACTIVITY)
    async def place(self, cluster: str) -> None:
        """Hold one of few places until the backup stalls, or has ended and cancels this activity.

        If the daemon ends first, the next one gives the backup another place.
        """
        await self.wait_for_steps()
        client, info, now = activity.client(), activity.info(), await self._look(cluster, beside_held=True)
        run = client.get_workflow_handle(info.workflow_id or "", run_id=info.workflow_run_id)
        await run.signal(BEGIN_SIGNAL, now, rpc_timeout=ANSWER_TIMEOUT)
        backup = ServerNames.of(run.id).workflow(cluster, "backup")
        stall = asyncio.create_task(wait_for_stall(client, backup, self.stalled_s))
        try:
            while not activity.is_worker_shutdown():
                if stall.done():
                    stall.result()  # raises its error
                    return
                with suppress(TimeoutError):
                    await asyncio.wait_for(activity.wait_for_worker_shutdown(), BEAT_S)
        except asyncio.CancelledError:
            if (details := activity.cancellation_details()) and details.not_found:
                return  # the run has ended first; the SDK would log a stack trace
            raise
        finally:
            stall.cancel()
        raise Unreachable("the daemon is stopping")

    async def wait_for_steps(self) -> None:
        """Wait up to a minute while steps change nodes, because backups at the same time double an outage."""
        deadline = time.monotonic() + self.put_off_s
        while self.is_changing_nodes() and time.monotonic() < deadline:  # noqa: ASYNC110 - another loop runs them
            await asyncio.sleep(BEAT_S / 2)


@dataclass(frozen=True, slots=True)
class RunningOperation:
    """An operation that has not ended. `held` means that no step of it runs: it waits for a person or a time."""

    name: str
    held: bool = False
    serves: bool = False  # it has restored the cluster, and only lets members join


def find_start_refusal(holder: RunningOperation | None, backup: RunningOperation | None, *, beside_held: bool) -> str:
    """Say why a scheduled run does not begin now; "" if it may.

    With `beside_held` it may begin beside a held operation, if the cluster serves meanwhile: such a hold can last
    for days.
    """
    if holder:
        abilities = get_operation_abilities(holder.name)
        serves = holder.serves or (holder.held and abilities.serves)
        if not (abilities.lets_schedules_run or (beside_held and serves)):
            return f"{holder.name} has claimed the cluster"
    return f"{backup.name} is already running" if backup else ""


async def find_running_operation(client: Client, workflow: str) -> RunningOperation | None:
    """Return the operation that runs under this workflow id, if there is one."""
    try:
        seen = await client.get_workflow_handle(workflow).describe(rpc_timeout=ANSWER_TIMEOUT)
    except RPCError as error:
        if error.status is RPCStatusCode.NOT_FOUND:
            return None
        raise
    if seen.status is not WorkflowExecutionStatus.RUNNING:
        return None
    name = str(await seen.memo_value("operation", default="an operation"))
    idle = [await seen.memo_value(key, default=None) for key in ("hold", "waits", "awaiting")]
    return RunningOperation(name, held=any(idle), serves=bool(await seen.memo_value(SERVING_MEMO, default=False)))


async def wait_for_stall(client: Client, workflow: str, stalled_s: float) -> None:
    """Wait until the steps of a workflow have reported nothing new for so long. A retry repeats old reports."""
    reports: set[tuple[str, bytes]] = set()
    checks_left: float = STALL_CHECKS
    while checks_left > 0:
        began_at, used_s, pause_s = time.monotonic(), time.process_time(), stalled_s / STALL_CHECKS
        await asyncio.sleep(pause_s)
        with suppress(RPCError):
            description = await client.get_workflow_handle(workflow).describe(rpc_timeout=ANSWER_TIMEOUT)
            latest = {
                (each.activity_id, each.heartbeat_details.SerializeToString())
                for each in description.raw_description.pending_activities
                # A step that waits for this daemon is not the fault of its cluster.
                if each.last_failure.HasField("application_failure_info")
                or each.state != PendingActivityState.PENDING_ACTIVITY_STATE_SCHEDULED
            }
            is_late = time.monotonic() - began_at > pause_s + BUSY_LATE_S
            weight = BUSY_WEIGHT if is_late or time.process_time() - used_s > BUSY_CORES * pause_s else 1.0
            checks_left = checks_left - weight if latest and latest <= reports else STALL_CHECKS
            reports |= latest
