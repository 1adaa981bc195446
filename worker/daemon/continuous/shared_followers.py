"""The followers of a daemon that shares its inventory with others."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from worker.daemon.continuous.chain_backups import ChainBackups
from worker.daemon.continuous.followers import run_followers
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.leadership import HEARTBEAT_S, DaemonLeadership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.state.follower_states import forget_follower_states


class SharedFollowers(AsyncExitStack):
    """Followers that outlast the daemon's lease.

    The lease also ends when Temporal is only away, and a second writer does no harm.
    """

    def __init__(
        self, inventory: InventoryInForce, operations: OperationsClient, wiring: Wiring, identity: str
    ) -> None:
        super().__init__()
        self.inventory, self.operations, self.wiring = inventory, operations, wiring
        self.own_name = identity.partition(" ")[0]
        self.is_running = False

    async def start(self) -> None:
        if not self.is_running:
            self.is_running = True
            self.enter_context(self.inventory.keep_current(self.wiring))
            self.callback(self.wiring.hosts.close)
            await self.enter_async_context(run_followers(self.wiring, ChainBackups(self.operations).take_backup))

    @asynccontextmanager
    async def stop_after_takeover(self, leadership: DaemonLeadership) -> AsyncIterator[None]:
        """Stop the followers if the server names another active daemon while the block runs."""
        is_over = asyncio.Event()

        async def watch_holder() -> None:
            while self.is_running and not is_over.is_set():
                if (await leadership.read_holder()).name not in {"", self.own_name}:
                    await self.aclose()
                    forget_follower_states(self.wiring.settings.state)  # they would look like those of a dead daemon
                    self.wiring.follower_states.clear()
                    self.is_running = False
                await asyncio.wait({block_end}, timeout=HEARTBEAT_S)

        block_end, watching = asyncio.create_task(is_over.wait()), asyncio.create_task(watch_holder())
        try:
            yield
        finally:
            is_over.set()
            await watching  # not cancelled, so that followers which are stopping have stopped
