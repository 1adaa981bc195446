"""Query the Temporal server for commands that can do without the answer, and name the part that does not answer."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from quorate.errors import NoDaemon, QuorateError, StillRunning
from worker.cli.common.follow import open_operations

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationsClient

T = TypeVar("T")
ANSWER_S = 10.0  # a machine that swaps takes seconds to load the client


def ask_server(settings: "Settings", ask: "Callable[[OperationsClient], Awaitable[T]]") -> T:
    """Query the server. Unreachable names a silent server, StillRunning a slow daemon.

    NoDaemon is raised without loading Temporal's client.
    """
    from worker.runtime import daemon_status

    if not settings.inventory.temporal.address and not daemon_status.is_daemon_running(settings):
        raise NoDaemon("no daemon", next="quorate up --detach")
    connected = False

    async def run() -> T:
        nonlocal connected
        async with open_operations(settings) as client:
            connected = True
            return await ask(client)

    try:
        return asyncio.run(asyncio.wait_for(run(), timeout=ANSWER_S))
    except TimeoutError:
        raise build_late_error(settings, connected=connected) from None


def build_late_error(settings: "Settings", *, connected: bool) -> QuorateError:
    """Name the part that did not answer in time: the daemon, or the server whose address it has published."""
    from worker.runtime import temporal_server
    from worker.runtime.operations_client import get_server_address
    from worker.runtime.temporal_connection import build_silent_error

    if connected:
        return StillRunning("the daemon runs, but did not answer in time", next="quorate operations ls")
    ours = temporal_server.read_known_server(settings.state)
    if settings.inventory.temporal.address or (ours and ours.alive):
        return build_silent_error(settings, get_server_address(settings))
    return StillRunning("the daemon is starting", next="quorate operations ls")


def ask_server_or_none(settings: "Settings", ask: "Callable[[OperationsClient], Awaitable[T]]") -> T | None:
    """Query the server; None if it does not answer."""
    try:
        return ask_server(settings, ask)
    except QuorateError:
        return None


async def check_daemon_polls(client: "OperationsClient") -> None:
    """Check that a worker polls the task queue, else NoDaemon. Our own daemon reports that itself."""
    from worker.runtime import daemon_status

    where = client.settings.inventory.temporal.address
    if where and not daemon_status.is_daemon_ready(client.settings) and not await client.pollers(client.names):
        raise NoDaemon(f"no daemon is connected to Temporal at {where}", next="quorate up --detach")
