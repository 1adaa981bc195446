"""Connect to the Temporal server, and query it for callers that can do without the answer.

Temporal's client takes most of a command's start time, so this module imports it only when it connects.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
lazy import asyncio

from quorate.common.advice import advise
from quorate.common.errors import NoDaemon, QuorateError, StillRunning
from worker.service.settings import gc_disabled
lazy from worker.inventory_file import Settings
lazy from worker.runtime import daemon_status, temporal_server
lazy from worker.runtime.operations_client import OperationRun, OperationsClient
lazy from worker.runtime.temporal_connection import build_silent_error

ANSWER_S = 10.0  # a machine that swaps takes seconds to load the client
LATE_S = 12.0  # callers that can do without an answer give up earlier


def ignore(*_: object) -> None:
    """The callback of a caller that does not listen."""


@asynccontextmanager
async def open_operations(
    settings: Settings, warn: Callable[[str], None] = ignore
) -> AsyncIterator[OperationsClient]:
    """Connect to the server. If that takes long, `warn` gets a message that names what is awaited."""
    with gc_disabled():
        from worker.runtime.operations_client import connect_operations, get_server_address
    address = get_server_address(settings)
    message = f"waiting for {f'Temporal at {address}' if address else 'the daemon, which is starting'}"
    timer = asyncio.get_running_loop().call_later(LATE_S, warn, message)
    try:
        async with connect_operations(settings) as client:
            timer.cancel()
            yield client
    finally:
        timer.cancel()


async def query_server[T](
    settings: Settings,
    query: Callable[[OperationsClient], Awaitable[T]],
    warn: Callable[[str], None] = ignore,
    *,
    extra_s: float = 0.0,
) -> T:
    """Query the server. Unreachable names a silent server, StillRunning a slow daemon.

    NoDaemon is raised without loading Temporal's client. `extra_s` is more time for a query with many requests.
    """
    if not settings.inventory.temporal.address and not daemon_status.is_daemon_running(settings):
        raise NoDaemon("no daemon", next=advise("up", "--detach"))
    is_connected = False
    try:
        async with asyncio.timeout(ANSWER_S + extra_s), open_operations(settings, warn) as client:
            is_connected = True
            return await query(client)
    except TimeoutError:
        raise build_late_error(settings, is_connected=is_connected) from None


async def query_server_or_none[T](settings: Settings, query: Callable[[OperationsClient], Awaitable[T]]) -> T | None:
    """Query the server; None if it does not answer."""
    try:
        return await query_server(settings, query)
    except QuorateError:
        return None


async def list_open_operations(settings: Settings) -> tuple[OperationRun, ...] | None:
    """Return the running operations of all clusters; None if the server does not answer."""
    return await query_server_or_none(settings, lambda client: client.list_open_runs())


def build_late_error(settings: Settings, *, is_connected: bool) -> QuorateError:
    """Name the part that did not answer in time: the daemon, or the server whose address it has published."""
    from worker.runtime.operations_client import get_server_address

    if is_connected:
        return StillRunning("the daemon runs, but did not answer in time", next=advise("operations ls"))
    embedded_server = temporal_server.read_last_server(settings.state)
    if settings.inventory.temporal.address or (embedded_server and embedded_server.is_alive):
        return build_silent_error(settings, get_server_address(settings))
    return StillRunning("the daemon is starting", next=advise("operations ls"))


async def check_daemon_polls(client: OperationsClient) -> None:
    """Check that a worker polls the task queue, else NoDaemon. The daemon of this machine reports that itself."""
    address = client.settings.inventory.temporal.address
    if address and not daemon_status.is_daemon_ready(client.settings) and not await client.list_pollers(client.names):
        raise NoDaemon(f"no daemon is connected to Temporal at {address}", next=advise("up", "--detach"))
