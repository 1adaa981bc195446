"""Ask the daemon for a plan or a rehearsal. This module loads Temporal's library.

A survey takes many round trips, and each new SSH login adds more, so the daemon plans with its open connections. The
command plans by itself if the daemon is missing or silent, has other settings, or would refuse the request.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from temporalio.client import WorkflowFailureError, WorkflowHandle
from temporalio.service import RPCError

from quorate.common.advice import decode_advice
from quorate.common.errors import QuorateError, list_error_kinds
from quorate.engine.plan import Plan
from quorate.engine.plan_query import (
    QUERY_TIMEOUT,
    QUERY_WORKFLOW,
    REHEARSAL_WORKFLOW,
    PlanAnswer,
    PlanQuery,
    RehearsalQuery,
)
from worker.inventory_file import Settings
from worker.runtime.operations_client import POLL_S, OperationsClient, connect_client
from worker.runtime.temporal_connection import DATA_CONVERTER
from worker.service.inputs import make_operation_id
from worker.service.server_query import check_daemon_polls, ignore

SILENT_S = 5.0  # without a sign that the daemon works on the query
REHEARSAL_SILENT_S = 20.0  # the command's own rehearsal says less, and no outage waits for it
WITHDRAW_S = 1.0
QUERY_ERRORS = (QuorateError, RPCError, TimeoutError, WorkflowFailureError)


@dataclass(slots=True)
class MessageRelay:
    """Reports each message of the daemon once. Every heartbeat, and the answer, repeats the earlier ones."""

    report_progress: Callable[[str], None]
    reported_count: int = 0

    def report_new(self, messages: Sequence[str]) -> None:
        for message in messages[self.reported_count :]:
            self.report_progress(message)
            self.reported_count += 1


async def fetch_daemon_plan(
    settings: Settings, query: PlanQuery, report_progress: Callable[[str], None]
) -> Plan | None:
    """Return the daemon's plan, or raise the error of its planner. None if the daemon makes no plan."""
    relay = MessageRelay(report_progress)
    try:
        handle = await start_query(settings, QUERY_WORKFLOW, query, query.request.operation, PlanAnswer)
        answer = await wait_for_answer(handle, relay, SILENT_S)
    except QUERY_ERRORS:
        return None
    relay.report_new(answer.messages)
    if error := answer.error:
        error_class = next((each for each in list_error_kinds() if each.kind == error.kind), QuorateError)
        raise error_class(error.message, next=decode_advice(error.next))
    return answer.plan


async def fetch_daemon_rehearsal(settings: Settings, query: RehearsalQuery) -> str | None:
    """Return the daemon's checks as JSON; "" if it has other settings, and None if it does not answer."""
    try:
        handle = await start_query(settings, REHEARSAL_WORKFLOW, query, make_operation_id("doctor"), str)
        return await wait_for_answer(handle, MessageRelay(ignore), REHEARSAL_SILENT_S)
    except QUERY_ERRORS:
        return None


async def start_query[T](
    settings: Settings, workflow: str, query: object, query_id: str, result_type: type[T]
) -> WorkflowHandle[Any, T]:
    async with asyncio.timeout(SILENT_S):
        operations = OperationsClient(settings, await connect_client(settings))
        await check_daemon_polls(operations)
        return await operations.client.start_workflow(
            workflow,
            query,
            id=operations.names.get_plan_query_id(query_id),
            task_queue=operations.names.steps_queue,
            result_type=result_type,
            execution_timeout=QUERY_TIMEOUT,
        )


async def wait_for_answer[T](handle: WorkflowHandle[Any, T], relay: MessageRelay, silent_s: float) -> T:
    """Wait as long as the daemon works on the query, else TimeoutError. A query that is given up is terminated."""
    answer = asyncio.ensure_future(handle.result())
    try:
        async with asyncio.timeout(silent_s) as limit:
            while True:
                await asyncio.wait([answer], timeout=POLL_S)
                if answer.done():
                    return answer.result()
                status = (await handle.describe()).raw_description
                for pending in status.pending_activities:  # the server removes one whose heartbeats have ended
                    if details := await DATA_CONVERTER.decode(pending.heartbeat_details.payloads):
                        limit.reschedule(asyncio.get_running_loop().time() + silent_s)
                        relay.report_new(details[0])
    finally:
        if answer.cancel():
            with suppress(RPCError, TimeoutError):
                await asyncio.wait_for(handle.terminate(reason="the command no longer waits"), WITHDRAW_S)
        await asyncio.gather(answer, return_exceptions=True)
