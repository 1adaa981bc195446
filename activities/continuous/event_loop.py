"""The followers' event loop, and the coroutines that run together on it."""

import asyncio
import math
import time
from collections.abc import Coroutine
from selectors import DefaultSelector, SelectorKey
from threading import Event
from typing import Any

from quorate.continuous.pacing import LoopPace

# The followers' event loop, which pauses before it reads its connections. Timers and threads are never delayed.

NEXT_ANSWER_S = 0.001  # gRPC's thread hands over an answer that has already arrived within this time


class PacedLoop(asyncio.SelectorEventLoop):
    def __init__(self, pace: LoopPace) -> None:
        self._called_by_thread = Event()
        super().__init__(_PacedSelector(pace, self._called_by_thread))

    def call_soon_threadsafe(self, *args: Any, **kwargs: Any) -> asyncio.Handle:  # type: ignore[override]
        handle = super().call_soon_threadsafe(*args, **kwargs)
        self._called_by_thread.set()
        return handle


class _PacedSelector(DefaultSelector):
    def __init__(self, pace: LoopPace, called_by_thread: Event) -> None:
        super().__init__()
        self._pace, self._called_by_thread = pace, called_by_thread

    def select(self, timeout: float | None = None) -> list[tuple[SelectorKey, int]]:
        """Pause once if there is nothing to do, and then wait as usual."""
        now, wait_s = time.monotonic(), math.inf if timeout is None else timeout
        if wait_s <= NEXT_ANSWER_S or not self._pace.may_pause(now):
            return super().select(timeout)
        self._called_by_thread.clear()
        if events := super().select(NEXT_ANSWER_S):
            return events
        self._called_by_thread.wait(min(now + wait_s, self._pace.begin_pause(now)) - time.monotonic())
        return super().select(None if timeout is None else now + timeout - time.monotonic())


# Run coroutines that belong together.


async def run_until_first_ends[T](*coroutines: Coroutine[Any, Any, T]) -> T:
    """Return the result of the first that ends, or raise its error. The others are cancelled and awaited."""
    tasks = [asyncio.create_task(each) for each in coroutines]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(each for each in tasks if each.done()).result()
    finally:
        await cancel_tasks(tasks)


async def cancel_tasks[T](tasks: list[asyncio.Task[T]]) -> None:
    """Cancel and forget the tasks.

    A task's error refers to its caller's list. That cycle would keep a grpc call, and with it the connection, open.
    """
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    tasks.clear()
