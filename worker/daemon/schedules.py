"""Reconcile Temporal's Schedules with the inventory: create, change and pause them, but never delete one."""

import asyncio
from contextlib import ExitStack
from functools import partial

import structlog
from temporalio.client import Client, ScheduleAlreadyRunningError, ScheduleState, ScheduleUpdate, ScheduleUpdateInput
from temporalio.service import RPCError, RPCStatusCode

from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import ask_few_at_once
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import ANSWER_TIMEOUT, RPC_TIMEOUT
from worker.service.schedule_status import describe_schedule, get_next_run, list_schedule_ids, read_schedule_memo
from worker.service.wanted_schedules import WantedSchedule, list_wanted_schedules

FINAL_CODES = (RPCStatusCode.INVALID_ARGUMENT, RPCStatusCode.PERMISSION_DENIED, RPCStatusCode.UNIMPLEMENTED)
ORPHANED_NOTE = "paused by Quorate: the inventory has no such schedule any more"
RETRY_S = 30.0
log = structlog.get_logger("quorate.daemon")


class ScheduleKeeper(ExitStack):
    """Keeps the schedules as the inventory in force has them."""

    def __init__(self, operations: OperationsClient) -> None:
        super().__init__()
        self.operations = operations

    async def follow_inventory(self) -> None:
        """Reconcile now. Retry a failure in the background, because a restore must not wait for it."""
        self.close()
        if not await self._try():
            self.callback(asyncio.create_task(self._retry()).cancel)

    async def _retry(self) -> None:
        while True:
            await asyncio.sleep(RETRY_S)
            if await self._try():
                return

    async def _try(self) -> bool:
        try:
            await reconcile_schedules(self.operations.settings, self.operations.client)
        except RPCError as error:
            log.error("the schedules are not as the inventory has them", error=error.message)  # noqa: TRY400 - no stack
            return False
        return True


async def reconcile_schedules(settings: Settings, client: Client) -> dict[str, str]:
    """Reconcile every schedule, and return the result by id.

    A schedule that the server refuses does not stop the others.
    """
    ours = read_ownership(settings)
    want = list_wanted_schedules(settings, ours)
    done = dict(zip(want, await ask_few_at_once(partial(reconcile_schedule, client), want.values()), strict=True))
    for id_ in await list_schedule_ids(client, ours.names):
        if id_ not in want:
            done[id_] = await pause_orphaned(client, id_)
    for id_, what in sorted(done.items()):
        (log.warning if what.startswith(("refused", "paused")) else log.info)("schedule", id=id_, done=what)
    return done


async def reconcile_schedule(client: Client, want: WantedSchedule) -> str:
    """Create or change a schedule, or leave it as it is. A pause by a person remains."""
    try:
        seen = await describe_schedule(client, want.id)
        if seen is None:
            await client.create_schedule(want.id, want.laid(ScheduleState()), rpc_timeout=RPC_TIMEOUT)
            return "created"
        as_laid = (await read_schedule_memo(seen, "digest"), await read_schedule_memo(seen, "owner")) == (
            want.digest,
            want.owner,
        )
        if as_laid and seen.schedule.state.note != ORPHANED_NOTE:
            return "kept"

        def change(given: ScheduleUpdateInput) -> ScheduleUpdate:
            before = given.description
            return ScheduleUpdate(want.laid(keep_pause(before.schedule.state), get_next_run(before)))

        await client.get_schedule_handle(want.id).update(change, rpc_timeout=ANSWER_TIMEOUT)
    except ScheduleAlreadyRunningError:
        return "created by another daemon"
    except RPCError as error:
        if error.status not in FINAL_CODES:
            raise
        return f"refused: {error.message}"
    return "changed"


def keep_pause(state: ScheduleState) -> ScheduleState:
    """Keep a person's pause. Only a pause by the daemon ends when the inventory has the schedule again."""
    return ScheduleState() if state.note == ORPHANED_NOTE else state


async def pause_orphaned(client: Client, id_: str) -> str:
    """Pause a schedule that the inventory no longer has, and give the reason, unless it is already paused."""
    seen = await describe_schedule(client, id_)
    if seen is None or seen.schedule.state.paused:
        return "left paused: not in the inventory"
    await client.get_schedule_handle(id_).pause(note=ORPHANED_NOTE, rpc_timeout=RPC_TIMEOUT)
    return "paused: not in the inventory"
