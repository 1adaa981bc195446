"""Take the full backups that the followers ask for, as ordinary operations."""

import asyncio
from dataclasses import dataclass, field

from temporalio.service import RPCError

from activities.backup.preflight import find_running_operation, find_start_refusal
from quorate.errors import Busy, Unreachable
from quorate.runbooks.backup import BACKUP_WORKFLOW
from quorate.schedule.due_runs import FOLLOWER_ACTOR
from worker.runtime.operations_client import OperationsClient
from worker.service.backups.requests import prepare_backup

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
        client, names = self.operations.client, self.operations.names
        try:
            async with self.places:
                holder = await find_running_operation(client, names.workflow(cluster, "op"))
                if refusal := find_start_refusal(holder, None, beside_held=True):
                    raise Busy(refusal)
                request = prepare_backup(self.operations.settings, cluster, FOLLOWER_ACTOR)
                await self.operations.read_result(await self.operations.start_operation(BACKUP_WORKFLOW, request))
        except RPCError as error:
            raise Unreachable(f"the Temporal server does not answer: {error.message}") from error
