"""Threads that end with their tasks, so that an idle daemon has the same threads after any load."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from concurrent.futures import wait as wait_for_futures
from typing import Any


class ThreadPerTask(ThreadPoolExecutor):
    """Starts a thread for each task. The caller limits how many tasks it submits at once.

    Temporal and asyncio accept only a ThreadPoolExecutor, which keeps every thread that its highest load has needed.
    """

    def __init__(self, name: str, expected_tasks: int | None = None) -> None:
        super().__init__(expected_tasks)  # Temporal warns if this is below its number of slots
        self.name = name
        self.pending_futures: set[Future[Any]] = set()

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        pool = ThreadPoolExecutor(1, self.name)
        future = pool.submit(fn, *args, **kwargs)
        pool.shutdown(wait=False)
        self.pending_futures.add(future)
        future.add_done_callback(self.pending_futures.discard)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:  # noqa: FBT001, FBT002, ARG002
        if wait:
            wait_for_futures(self.pending_futures.copy())


async def poll_in_thread(is_due: Callable[[], bool], every_s: float) -> None:
    """Call `is_due` after every interval, and return when it is true. It may block.

    One thread makes all calls: a new thread and a turn of the event loop would cost more than the call itself.
    """
    stop_event = threading.Event()

    def poll_until_due() -> None:
        while not (stop_event.wait(every_s) or is_due()):
            pass

    try:
        await asyncio.to_thread(poll_until_due)
    finally:
        stop_event.set()
