"""Elect the active daemon of an inventory, if several daemons share a Temporal server.

The server gives the only task of the workflow `ActiveDaemon` to one daemon. Each accepted heartbeat is a lease. Until
the lease ends, the server gives the task to no other daemon. A daemon whose lease has ended stops acting.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta

import structlog
from temporalio import activity
from temporalio.client import AsyncActivityCancelledError, AsyncActivityHandle, Client
from temporalio.common import WorkflowIDConflictPolicy
from temporalio.exceptions import ApplicationError, ApplicationErrorCategory
from temporalio.service import RPCError, RPCStatusCode
from temporalio.worker import Worker

from quorate.common.errors import Busy, Unreachable
from quorate.engine.temporal_names import ServerNames
from worker.runtime.temporal_connection import RPC_TIMEOUT
from worker.runtime.workflow_sandbox import WORKFLOW_SANDBOX
from workflows.active_daemon import HEARTBEAT_TIMEOUT, HOLD, ActiveDaemon

HEARTBEAT_S = 2.0
HEARTBEAT_RPC_TIMEOUT = timedelta(seconds=2)
# Counted from before the request to the server, so that the lease ends before the server gives the task to another
# daemon.
LEASE_S = HEARTBEAT_TIMEOUT.total_seconds() - 1.0
WORKFLOW_CHECK_S = 30.0  # interval at which the existence of the workflow is checked
log = structlog.get_logger("quorate.daemon")


def read_boot_clock_s() -> float:
    """Read a clock that continues while the machine sleeps."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(slots=True)
class DaemonLease:
    """The time until which this daemon is certainly the active one."""

    until_s: float = 0.0
    is_queued: bool = False  # whether it has been put into `DaemonLeadership.leases`
    end_event: asyncio.Event = field(default_factory=asyncio.Event)

    def require_valid(self) -> None:
        """Raise Unreachable, a retryable error, once another daemon may be the active one."""
        if read_boot_clock_s() >= self.until_s:
            raise Unreachable("this daemon may no longer be the active one, so it changes nothing")

    def end(self) -> None:
        self.until_s = 0.0
        self.end_event.set()


@dataclass(frozen=True, slots=True)
class LeaseHolder:
    """The active daemon as `pid@host`, and its last heartbeat by the server's clock."""

    name: str = ""
    heartbeat_at: float = 0.0


@dataclass(slots=True)
class DaemonLeadership:
    """The part of one daemon in the election. `leases` has the leases that the server has granted to it."""

    client: Client
    name: str  # name of the workflow and of its queue
    leases: asyncio.Queue[DaemonLease] = field(default_factory=asyncio.Queue)

    @activity.defn(name=HOLD)
    async def hold_task(self) -> None:
        """Hold the task until this daemon ends or is silent for a whole lease.

        The server then gives the task to another daemon. The SDK's heartbeats prevent a timeout, but do not tell
        whether the server accepted them. Those sent here do.
        """
        handle = self.client.get_async_activity_handle(task_token=activity.info().task_token)
        lease = DaemonLease()
        try:
            while await extend_lease(lease, handle):
                activity.heartbeat()
                if not lease.is_queued:
                    lease.is_queued = True
                    await self.leases.put(lease)
                await asyncio.sleep(HEARTBEAT_S)
            reason = "another daemon is the active one, or the server was silent"
        except asyncio.CancelledError:
            reason = "the daemon has ended"
        finally:
            lease.end()
        raise ApplicationError(reason, category=ApplicationErrorCategory.BENIGN)

    async def wait_for_lease(self, *, standby: bool = True) -> DaemonLease:
        """Wait until this daemon is the active one. Without `standby`, Busy names the active daemon."""
        holder = LeaseHolder()
        while True:
            await self.start_election()
            with suppress(TimeoutError):
                lease = await asyncio.wait_for(self.leases.get(), WORKFLOW_CHECK_S if standby else HEARTBEAT_S)
                if not lease.end_event.is_set():
                    return lease
            previous_holder, holder = holder, await self.read_holder()
            if (
                not standby
                and previous_holder.name
                and holder.name == previous_holder.name
                and holder.heartbeat_at > previous_holder.heartbeat_at
            ):
                raise Busy(f"another daemon is active for this inventory: {holder.name}")

    async def start_election(self) -> None:
        """Start the workflow, unless another daemon has started it."""
        try:
            await self.client.start_workflow(
                ActiveDaemon.run,
                id=self.name,
                task_queue=self.name,
                id_conflict_policy=WorkflowIDConflictPolicy.USE_EXISTING,
                static_summary="which daemon of Quorate is the active one",
                rpc_timeout=RPC_TIMEOUT,
            )
        except RPCError as error:
            log.warning("temporal does not say which daemon is active", error=error.message)

    async def read_holder(self) -> LeaseHolder:
        """Return the daemon that was given the task last; its name is empty if the server does not answer."""
        try:
            description = await self.client.get_workflow_handle(self.name).describe(rpc_timeout=RPC_TIMEOUT)
        except RPCError:
            return LeaseHolder()
        for task in description.raw_description.pending_activities:
            heartbeat_at = task.last_heartbeat_time.seconds + task.last_heartbeat_time.nanos / 1e9
            return LeaseHolder(task.last_worker_identity.partition(" ")[0], heartbeat_at)
        return LeaseHolder()


async def extend_lease(lease: DaemonLease, handle: AsyncActivityHandle) -> bool:
    """Send a heartbeat that extends the lease, and return whether this daemon is still the active one.

    A server that does not answer has not given the task to another daemon.
    """
    requested_at = read_boot_clock_s()
    try:
        await handle.heartbeat(rpc_timeout=HEARTBEAT_RPC_TIMEOUT)
    except AsyncActivityCancelledError:
        return False
    except RPCError as error:
        return error.status is not RPCStatusCode.NOT_FOUND and read_boot_clock_s() < lease.until_s
    lease.until_s = requested_at + LEASE_S
    return True


@asynccontextmanager
async def run_candidate(client: Client, names: ServerNames, identity: str) -> AsyncIterator[DaemonLeadership]:
    """Compete for the task for as long as the daemon runs."""
    name = f"{names.root}-active-daemon"
    leadership = DaemonLeadership(client, name)
    worker = Worker(
        client,
        task_queue=name,
        identity=identity,
        workflows=[ActiveDaemon],
        activities=[leadership.hold_task],
        max_concurrent_activities=1,
        max_cached_workflows=0,  # any daemon may have to continue the workflow
        workflow_runner=WORKFLOW_SANDBOX,
    )
    async with worker:
        yield leadership
