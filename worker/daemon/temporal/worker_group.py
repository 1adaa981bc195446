"""Run the daemon's Temporal workers: each can have an event loop of its own, and all stop at the same time."""

import asyncio
import threading
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import Any

from temporalio.worker import Worker


class WorkerGroup(AbstractAsyncContextManager[None]):
    """Workers that start one after another and stop together, because each may take its whole grace period."""

    def __init__(self, workers: Sequence[AbstractAsyncContextManager[Any]]) -> None:
        self.workers = workers

    async def __aenter__(self) -> None:
        for worker in self.workers:
            await worker.__aenter__()

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        exits = (worker.__aexit__(error_type, error, traceback) for worker in self.workers)
        results = await asyncio.gather(*exits, return_exceptions=True)
        if failure := next((each for each in results if isinstance(each, BaseException)), None):
            raise failure


class OwnLoopWorker(AbstractAsyncContextManager[None]):
    """A worker in a thread with an event loop of its own, so that other work does not delay its tasks.

    As with `async with worker`, a fatal error of the worker cancels the task that entered it, and is raised at the
    end.
    """

    def __init__(self, worker: Worker, name: str) -> None:
        self.worker = worker
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, name=name, daemon=True)
        self.is_ending = False

    async def __aenter__(self) -> None:
        self.thread.start()
        self.owner_task = asyncio.current_task()
        self.run_future = asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.worker.run(), self.loop))
        self.run_future.add_done_callback(self._cancel_after_failure)

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.is_ending = True
        try:
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.worker.shutdown(), self.loop))
            await self.run_future
        finally:
            self.loop.call_soon_threadsafe(self.loop.stop)
            await asyncio.to_thread(self.thread.join)
            self.loop.close()

    def _cancel_after_failure(self, _run_future: asyncio.Future[None]) -> None:
        if not self.is_ending and self.owner_task:
            self.owner_task.cancel()
