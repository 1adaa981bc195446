"""Note when the daemon's workers begin and stop working for an operation, so that the daemon need not poll for it."""

import threading
import time
from dataclasses import dataclass, field, replace
from typing import Any

from temporalio import activity
from temporalio.worker import ActivityInboundInterceptor, ExecuteActivityInput, Interceptor

from quorate.runbook_table import find_runbook

PAUSE_S = 0.3  # a shorter time between two activities is no pause
KEPT_S = 60.0  # after its last activity, a run is forgotten


@dataclass(frozen=True, slots=True)
class RunWork:
    """The work for one run. Times are those of `time.monotonic()`."""

    kind: str
    began_at: float  # of the first activity after a pause
    ended_at: float = 0.0  # of the last activity
    running_count: int = 0

    def is_paused(self, now: float) -> bool:
        """Tell whether no activity runs: the operation has ended, or it waits for a person or for a time."""
        return not self.running_count and now - self.ended_at >= PAUSE_S


@dataclass(eq=False)
class RunEvents(Interceptor):
    """The interceptor that all workers of the daemon share."""

    runs: dict[str, RunWork] = field(default_factory=dict)  # by run id; it is replaced, so a reader needs no lock
    lock: threading.Lock = field(default_factory=threading.Lock)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return NotedActivity(next, self)

    def begin_activity(self, run_id: str, kind: str, now: float) -> None:
        with self.lock:
            runs = {key: each for key, each in self.runs.items() if not each.is_paused(now - KEPT_S)}
            work = runs[run_id] if run_id in runs and not runs[run_id].is_paused(now) else RunWork(kind, now)
            self.runs = runs | {run_id: replace(work, running_count=work.running_count + 1)}

    def end_activity(self, run_id: str, now: float) -> None:
        with self.lock:
            work = self.runs[run_id]
            self.runs = self.runs | {run_id: replace(work, ended_at=now, running_count=work.running_count - 1)}


class NotedActivity(ActivityInboundInterceptor):
    def __init__(self, next: ActivityInboundInterceptor, events: RunEvents) -> None:  # noqa: A002
        super().__init__(next)
        self.events = events

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        run_id, kind = str(activity.info().workflow_run_id), str(activity.info().workflow_type)
        if find_runbook(kind) is None:  # a query, or the run of a schedule, which starts the operation itself
            return await super().execute_activity(input)
        self.events.begin_activity(run_id, kind, time.monotonic())
        try:
            return await super().execute_activity(input)
        finally:
            self.events.end_activity(run_id, time.monotonic())
