"""Read an operation once for all the pages that show it."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Hashable

from temporalio.service import RPCError

from quorate.common.advice import advise
from quorate.common.errors import Missing, NoAnswer, Unreachable
from quorate.common.operation_ids import is_operation_id
from worker.console.request import ConsoleRequest
from worker.service.console.operation_detail import (
    OperationDetail,
    build_operation_detail,
    find_open_status,
    may_be_open,
    query_missing_plan,
)
from worker.service.diagnosis.fleet import FEW_CLUSTERS
from worker.service.records.record_lookup import find_stored_record, read_local_record
from worker.state.operation_record import OperationRecord

DETAIL_AGE_S = 1.0
STORE_S = 5.0
TEMPORAL_S = 6.0  # a drill and its child each wait 2 s for their progress


def read_detail(request: ConsoleRequest, operation: str) -> Awaitable[OperationDetail]:
    return request.read_cached(("operation", operation), DETAIL_AGE_S, lambda: read_fresh_detail(request, operation))


async def read_fresh_detail(request: ConsoleRequest, operation: str) -> OperationDetail:
    """Read the record, and the status if Temporal answers. Missing if there is no such operation."""
    if not is_operation_id(operation):
        raise Missing(f"{operation} is not the id of an operation.", next=advise("operations ls"))
    record = await asyncio.to_thread(read_local_record, request.settings.operations, operation)
    status, is_silent = None, request.fleet.temporal_silent_since is not None
    if not is_silent and may_be_open(request.fleet, operation, record):
        try:
            async with asyncio.timeout(TEMPORAL_S):
                status = await find_open_status(request.operations, request.fleet, operation, record)
        except RPCError, RuntimeError, TimeoutError:  # the client raises RuntimeError if it cannot connect
            is_silent = True
        if status is None:  # it may have ended meanwhile
            record = await asyncio.to_thread(read_local_record, request.settings.operations, operation)
    if not (record or status):
        record = await search_stores(request, operation)
    plan = await query_missing_plan(request.operations, status, record)
    detail = await asyncio.to_thread(
        build_operation_detail, operation, record, status, plan, is_server_silent=is_silent
    )
    if detail:
        return detail
    message = f"This machine has no record of {operation}"
    advice = advise("operations show", operation, comment="searches the stores of all clusters")
    if is_silent:
        raise Unreachable(f"{message}, and Temporal does not answer.", next=advice)
    raise Missing(f"{message}, and it does not run.", next=advice)


async def search_stores(request: ConsoleRequest, operation: str) -> OperationRecord | None:
    """Find the record of another daemon. An id does not name its cluster, so a large fleet is not searched."""
    if len(request.settings.inventory.clusters) > FEW_CLUSTERS:
        return None
    record = await read_stores(
        request, "records", operation, lambda: find_stored_record(request.wiring, operation)[0]
    )
    return None if isinstance(record, NoAnswer) else record


def read_stores[T](
    request: ConsoleRequest, group: str, key: Hashable, read: Callable[[], T], timeout_s: float = STORE_S
) -> Awaitable[T | NoAnswer]:
    """Read in the threads for stores, so that a store that hangs delays no approval and no other page."""
    deadline = time.monotonic() + timeout_s
    return request.backend.store_reads.read_value(group, key, read, max_age_s=DETAIL_AGE_S, deadline=deadline)
