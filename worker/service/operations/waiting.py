"""Start an operation or find one, and wait until it is closed or held. Its progress goes to callbacks."""

import json
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any
lazy import asyncio

from quorate.common.errors import Busy, Held, StillRunning
from quorate.runbooks.table import get_abilities
from worker.service.operations.changed_members import complete_member_change
from worker.service.operations.open_operation import (
    advise_hold_choices,
    advise_while_unapproved,
    measure_transfer_times,
    name_held_step,
)
from worker.service.server_query import ignore, open_operations
lazy from quorate.engine.approval import describe_consequence
lazy from quorate.runbooks.row import RunbookResult
lazy from worker.inventory_file import Settings

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus


@dataclass(frozen=True, slots=True)
class Waiting:
    """How long a caller waits for an operation, and what it learns meanwhile."""

    timeout_s: float
    poll_s: float = 0.3  # between two queries of the status; the end of the operation is noticed at once
    on_start: Callable[[OperationRun], None] = ignore  # the server has the request; the daemon may still refuse it
    on_status: Callable[[OperationStatus], None] = ignore
    on_end: Callable[[], None] = ignore  # no status follows, whatever has ended the wait
    warn: Callable[[str], None] = ignore  # connecting takes long


async def run_operation(settings: Settings, kind: str, request: Any, waiting: Waiting) -> RunbookResult:
    """Start an operation, and wait for its result. Busy if another operation holds the cluster."""
    async with open_operations(settings, waiting.warn) as client:
        run = await start_after_own_backup(client, kind, request, waiting)
        waiting.on_start(run)
        return await wait_for_result(client, run, waiting)


async def start_after_own_backup(client: OperationsClient, kind: str, request: Any, waiting: Waiting) -> OperationRun:
    """Start an operation. A backup first waits for one that the daemon has begun by itself."""
    deadline, awaited = time.monotonic() + waiting.timeout_s, ""
    while True:
        try:
            return await client.start_operation(kind, request)
        except Busy:
            from quorate.admission.scheduled_runs import FOLLOWER_ACTOR, SCHEDULE_ACTOR
            from quorate.runbooks.table import get_lock  # these would delay every start

            holder = await client.read_latest_run(client.names.workflow(request.cluster, get_lock(kind)))
            if (
                not holder
                or holder.actor not in {FOLLOWER_ACTOR, SCHEDULE_ACTOR}
                or not (holder.kind == kind and get_abilities(kind).stores_backup)
                or time.monotonic() > deadline
            ):
                raise
            if holder.operation != awaited:
                awaited = holder.operation
                waiting.warn(f"waiting for {awaited}, which the daemon has begun by itself")
        await asyncio.sleep(waiting.poll_s)


async def follow_operation(settings: Settings, operation: str, waiting: Waiting) -> RunbookResult:
    """Wait for the result of an operation that was started before. Members that it removed leave the inventory."""
    async with open_operations(settings, waiting.warn) as client:
        result = await wait_for_result(client, await client.find_run(operation), waiting)
    return await complete_member_change(result, settings)


async def wait_for_result(client: OperationsClient, run: OperationRun, waiting: Waiting) -> RunbookResult:
    """Wait for the result. Held, StillRunning and a cancelled wait leave the operation as it is."""
    status, expected_s = None, dict[str, float]()
    try:
        async for status in client.watch_status(run, waiting.timeout_s, waiting.poll_s):
            # The plan is recorded a moment after the operation starts.
            expected_s = expected_s or await asyncio.to_thread(read_expected_times, client.settings, run.operation)
            for step, running_s in measure_transfer_times(status).items():
                expected_s[step] = max(expected_s.get(step, 0.0), running_s)
            waiting.on_status(replace(status, expected_s=expected_s))
        if status and status.hold and not status.is_closed:
            raise build_held_error(status)
        return await client.read_result(run)
    except StillRunning as error:
        if status and status.awaiting:
            error.advice = advise_while_unapproved(status.awaiting, run.operation)
        raise
    finally:
        waiting.on_end()


def read_expected_times(settings: Settings, operation: str) -> dict[str, float]:
    """Return the usual duration of each step, if the plan is recorded on this machine."""
    path = settings.operations / operation / "plan.json"
    try:
        plan = json.loads(path.read_text())
        guesses = {step["key"]: step["expected_s"] for step in plan["chosen"]["steps"]}
        return guesses | dict(plan["estimate"]["step_s"]) if plan.get("estimate") else guesses
    except OSError, ValueError, KeyError, TypeError:
        return {}


def build_held_error(status: OperationStatus) -> Held:
    assert status.hold is not None
    choices = (f"{choice}: {describe_consequence(choice, status.hold)}" for choice in status.hold.choices)
    details = "\n".join((status.hold.reason, *status.hold.where, *status.hold.notes, *choices))
    return Held(f"held at {name_held_step(status.hold)}: {details}", next=advise_hold_choices(status))
