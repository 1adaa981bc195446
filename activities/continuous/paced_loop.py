"""The followers' event loop, which pauses before it reads its connections. Timers and threads are never delayed."""

import asyncio
import math
import time
from selectors import DefaultSelector, SelectorKey
from threading import Event
from typing import Any

from quorate.continuous.loop_pace import LoopPace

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
