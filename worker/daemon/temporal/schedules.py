"""Reconcile Temporal's Schedules with the inventory: create, change and pause them, but never delete one."""

import asyncio
import time
from collections.abc import Awaitable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from enum import StrEnum

import structlog
from temporalio.client import Client, ScheduleAlreadyRunningError, ScheduleState, ScheduleUpdate, ScheduleUpdateInput
from temporalio.service import RPCError, RPCStatusCode

from worker.daemon.monitoring.pacing import get_pacing
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import ANSWER_TIMEOUT, RPC_TIMEOUT, query_few_at_once
from worker.service.schedules.schedule_status import (
    describe_schedule,
    get_next_run,
    list_schedule_ids,
    read_schedule_memo,
)
from worker.service.schedules.wanted_schedules import WantedSchedule, list_wanted_schedules

FINAL_CODES = (RPCStatusCode.INVALID_ARGUMENT, RPCStatusCode.PERMISSION_DENIED, RPCStatusCode.UNIMPLEMENTED)
ORPHANED_NOTE = "paused by Quorate: the inventory has no such schedule any more"
RETRY_S = 30.0
log = structlog.get_logger("quorate.daemon")


class ScheduleOutcome(StrEnum):
    CREATED = "created"
    CREATED_ELSEWHERE = "created by another daemon"
    CHANGED = "changed"
    KEPT = "kept"
    REFUSED = "refused"
    PAUSED = "paused"
    LEFT_PAUSED = "left paused"


@dataclass(frozen=True, slots=True)
class ScheduleResult:
    """What has happened to one schedule, and why."""

    outcome: ScheduleOutcome
    reason: str | None = None

    def __str__(self) -> str:
        return str(self.outcome) if self.reason is None else f"{self.outcome}: {self.reason}"


class ScheduleKeeper(ExitStack):
    """Keeps the schedules as the inventory in force has them."""

    def __init__(self, operations: OperationsClient) -> None:
        super().__init__()
        self.operations = operations
        self.digests: dict[str, str] = {}  # by id, of the schedules that this daemon has reconciled

    async def follow_inventory(self) -> None:
        """Reconcile now. A failure and a large fleet continue in the background, because a restore must not wait."""
        self.close()
        pacing = get_pacing(self.operations.settings.inventory)
        if not pacing.schedules_in_turns:
            self.digests.clear()
        first_try = asyncio.create_task(self._try_to_reconcile())
        self.callback(first_try.cancel)
        self.callback(asyncio.create_task(self._retry_until_reconciled(first_try)).cancel)
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.shield(first_try), pacing.schedules_wait_s)

    async def _retry_until_reconciled(self, first_try: Awaitable[bool]) -> None:
        is_reconciled = await first_try
        while not is_reconciled:
            await asyncio.sleep(RETRY_S)
            is_reconciled = await self._try_to_reconcile()

    async def _try_to_reconcile(self) -> bool:
        """Reconcile once, and return whether the server has answered."""
        try:
            await reconcile_schedules(self.operations.settings, self.operations.client, self.digests)
        except RPCError as error:
            log.error("the schedules are not as the inventory has them", error=error.message)  # noqa: TRY400 - no stack
            return False
        return True


async def reconcile_schedules(
    settings: Settings, client: Client, digests: dict[str, str] | None = None
) -> dict[str, str]:
    """Reconcile the schedules, and return the result by id. One that the server refuses does not stop the others.

    `digests` receives those that are done. They are skipped the next time, if the server still lists them.
    A large fleet takes minutes: the backups that are due next come first, and one that became due meanwhile starts.
    """
    ownership, started_at = read_ownership(settings), time.time()
    wanted = await asyncio.to_thread(list_wanted_schedules, settings, ownership)
    done = {} if digests is None else digests
    listed_ids, results = set(await list_schedule_ids(client, ownership.names)), dict[str, ScheduleResult]()
    pacing = get_pacing(settings.inventory)

    async def reconcile_if_changed(schedule: WantedSchedule) -> None:
        digest = schedule.digest
        if done.pop(schedule.id, "") != digest or schedule.id not in listed_ids:
            results[schedule.id] = await reconcile_schedule(client, schedule)
        is_overdue = pacing.schedules_in_turns and schedule.find_backup_after(started_at) < time.time()
        outcome = results[schedule.id].outcome if schedule.id in results else None
        if is_overdue and outcome is ScheduleOutcome.CREATED:
            await client.get_schedule_handle(schedule.id).trigger(rpc_timeout=ANSWER_TIMEOUT)
        if outcome is not ScheduleOutcome.REFUSED:
            done[schedule.id] = digest

    ordered = sorted(wanted.values(), key=lambda each: (each.id in listed_ids, each.find_backup_after(started_at)))
    await query_few_at_once(reconcile_if_changed, ordered, pacing.schedule_queries)
    for schedule_id in listed_ids - wanted.keys():
        done.pop(schedule_id, None)
        results[schedule_id] = await pause_orphaned(client, schedule_id)
    for schedule_id, result in sorted(results.items()):
        is_warning = result.outcome in {ScheduleOutcome.REFUSED, ScheduleOutcome.PAUSED}
        (log.warning if is_warning else log.info)("schedule", id=schedule_id, done=str(result))
    return {schedule_id: str(result) for schedule_id, result in results.items()}


async def reconcile_schedule(client: Client, wanted: WantedSchedule) -> ScheduleResult:
    """Create or change a schedule, or leave it as it is. A pause by a person remains."""
    try:
        description = await describe_schedule(client, wanted.id)
        if description is None:
            await client.create_schedule(
                wanted.id, wanted.build_temporal_schedule(ScheduleState()), rpc_timeout=RPC_TIMEOUT
            )
            return ScheduleResult(ScheduleOutcome.CREATED)
        memo = await read_schedule_memo(description, "digest"), await read_schedule_memo(description, "owner")
        if memo == (wanted.digest, wanted.owner) and description.schedule.state.note != ORPHANED_NOTE:
            return ScheduleResult(ScheduleOutcome.KEPT)

        def build_update(update_input: ScheduleUpdateInput) -> ScheduleUpdate:
            current = update_input.description
            return ScheduleUpdate(
                wanted.build_temporal_schedule(keep_pause(current.schedule.state), get_next_run(current))
            )

        await client.get_schedule_handle(wanted.id).update(build_update, rpc_timeout=ANSWER_TIMEOUT)
    except ScheduleAlreadyRunningError:
        return ScheduleResult(ScheduleOutcome.CREATED_ELSEWHERE)
    except RPCError as error:
        if error.status not in FINAL_CODES:
            raise
        return ScheduleResult(ScheduleOutcome.REFUSED, error.message)
    return ScheduleResult(ScheduleOutcome.CHANGED)


def keep_pause(state: ScheduleState) -> ScheduleState:
    """Keep a person's pause. Only a pause by the daemon ends when the inventory has the schedule again."""
    # The server stores the note, also that of an earlier release, and nothing else says who has paused.
    return ScheduleState() if state.note == ORPHANED_NOTE else state


async def pause_orphaned(client: Client, schedule_id: str) -> ScheduleResult:
    """Pause a schedule that the inventory no longer has, and give the reason, unless it is already paused."""
    description = await describe_schedule(client, schedule_id)
    if description is None or description.schedule.state.paused:
        return ScheduleResult(ScheduleOutcome.LEFT_PAUSED, "not in the inventory")
    await client.get_schedule_handle(schedule_id).pause(note=ORPHANED_NOTE, rpc_timeout=RPC_TIMEOUT)
    return ScheduleResult(ScheduleOutcome.PAUSED, "not in the inventory")
