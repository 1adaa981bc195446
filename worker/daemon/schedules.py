"""Reconcile Temporal's Schedules with the inventory: create, change and pause them, but never delete one."""

import asyncio
from contextlib import ExitStack
from functools import partial

import structlog
from temporalio.client import Client, ScheduleAlreadyRunningError, ScheduleState, ScheduleUpdate, ScheduleUpdateInput
from temporalio.service import RPCError, RPCStatusCode

from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import query_few_at_once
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
        if not await self._try_to_reconcile():
            self.callback(asyncio.create_task(self._retry_until_reconciled()).cancel)

    async def _retry_until_reconciled(self) -> None:
        while True:
            await asyncio.sleep(RETRY_S)
            if await self._try_to_reconcile():
                return

    async def _try_to_reconcile(self) -> bool:
        """Reconcile once, and return whether the server has answered."""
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
    ownership = read_ownership(settings)
    wanted = list_wanted_schedules(settings, ownership)
    results = dict(
        zip(wanted, await query_few_at_once(partial(reconcile_schedule, client), wanted.values()), strict=True)
    )
    for schedule_id in await list_schedule_ids(client, ownership.names):
        if schedule_id not in wanted:
            results[schedule_id] = await pause_orphaned(client, schedule_id)
    for schedule_id, result in sorted(results.items()):
        (log.warning if result.startswith(("refused", "paused")) else log.info)(
            "schedule", id=schedule_id, done=result
        )
    return results


async def reconcile_schedule(client: Client, wanted: WantedSchedule) -> str:
    """Create or change a schedule, or leave it as it is. A pause by a person remains."""
    try:
        description = await describe_schedule(client, wanted.id)
        if description is None:
            await client.create_schedule(
                wanted.id, wanted.build_temporal_schedule(ScheduleState()), rpc_timeout=RPC_TIMEOUT
            )
            return "created"
        memo = await read_schedule_memo(description, "digest"), await read_schedule_memo(description, "owner")
        if memo == (wanted.digest, wanted.owner) and description.schedule.state.note != ORPHANED_NOTE:
            return "kept"

        def build_update(update_input: ScheduleUpdateInput) -> ScheduleUpdate:
            current = update_input.description
            return ScheduleUpdate(
                wanted.build_temporal_schedule(keep_pause(current.schedule.state), get_next_run(current))
            )

        await client.get_schedule_handle(wanted.id).update(build_update, rpc_timeout=ANSWER_TIMEOUT)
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


async def pause_orphaned(client: Client, schedule_id: str) -> str:
    """Pause a schedule that the inventory no longer has, and give the reason, unless it is already paused."""
    description = await describe_schedule(client, schedule_id)
    if description is None or description.schedule.state.paused:
        return "left paused: not in the inventory"
    await client.get_schedule_handle(schedule_id).pause(note=ORPHANED_NOTE, rpc_timeout=RPC_TIMEOUT)
    return "paused: not in the inventory"
