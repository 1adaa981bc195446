"""Read an operation once for all the pages that show it."""

import asyncio
from collections.abc import Awaitable

from temporalio.service import RPCError

from quorate.advice import advise
from quorate.errors import Missing, Unreachable
from quorate.operation_ids import is_operation_id
from worker.console.request import ConsoleRequest
from worker.service.operation_detail import OperationDetail, find_open_status, may_be_open, read_operation_detail
from worker.service.record_lookup import read_local_record

DETAIL_AGE_S = 1.0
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
        except (RPCError, RuntimeError, TimeoutError):  # the client raises RuntimeError if it cannot connect
            is_silent = True
    detail = await asyncio.to_thread(
        read_operation_detail, request.wiring, operation, status, is_server_silent=is_silent
    )
    if detail:
        return detail
    message = f"This machine has no record of {operation}"
    advice = advise("operations show", operation, comment="searches the stores of all clusters")
    if is_silent:
        raise Unreachable(f"{message}, and Temporal does not answer.", next=advice)
    raise Missing(f"{message}, and it does not run.", next=advice)
