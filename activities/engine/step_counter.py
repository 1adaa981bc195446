"""Count the activities of a worker that run, so that others can wait for them."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from temporalio.worker import ActivityInboundInterceptor, ExecuteActivityInput, Interceptor

STEP_GAP_S = 2.0  # from the end of one step to the beginning of the next, on a busy machine


@dataclass
class StepCounter(Interceptor):
    """The interceptor that counts the running activities of one worker."""

    read_clock: Callable[[], float] = time.monotonic
    running_steps: int = 0
    last_ended_at: float = float("-inf")
    lock: threading.Lock = field(default_factory=threading.Lock)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return CountedActivity(next, self)

    def is_busy(self) -> bool:
        """Tell whether a step runs. The moment between two steps of an operation counts too."""
        with self.lock:
            return self.running_steps > 0 or self.read_clock() - self.last_ended_at < STEP_GAP_S

    def begin_step(self) -> None:
        with self.lock:
            self.running_steps += 1

    def end_step(self) -> None:
        with self.lock:
            self.running_steps -= 1
            self.last_ended_at = self.read_clock()


class CountedActivity(ActivityInboundInterceptor):
    def __init__(self, next: ActivityInboundInterceptor, counter: StepCounter) -> None:  # noqa: A002
        super().__init__(next)
        self.counter = counter

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        self.counter.begin_step()
        try:
            return await super().execute_activity(input)
        finally:
            self.counter.end_step()
