"""Take the full backups that the followers ask for, as ordinary operations."""

import asyncio
from dataclasses import dataclass, field

from temporalio.service import RPCError

from quorate.errors import Unreachable
from quorate.schedule.due_runs import FOLLOWER_ACTOR
from worker.daemon.extra_backup import start_extra_backup
from worker.runtime.operations_client import OperationsClient

AT_ONCE = 2  # when many clusters begin a chain together


@dataclass(slots=True)
class ChainBackups:
    """It is made on the event loop of Temporal's client, and called from that of the followers."""

    operations: OperationsClient
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.get_running_loop)
    places: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(AT_ONCE))

    async def take_backup(self, cluster: str) -> None:
        """Take a backup and wait for its end. Busy if another operation is in the way."""
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self._run_backup(cluster), self.loop))

    async def _run_backup(self, cluster: str) -> None:
        try:
            async with self.places:
                await self.operations.read_result(await start_extra_backup(self.operations, cluster, FOLLOWER_ACTOR))
        except RPCError as error:
            raise Unreachable(f"the Temporal server does not answer: {error.message}") from error
