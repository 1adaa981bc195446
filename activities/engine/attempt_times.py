"""Measure how long a step has been tried.

Temporal's own timeout for all attempts continues while no daemon runs. Here only the time counts in which this
process worked on the step, so a step has its full time again after a restart of the daemon.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

PAUSE_S = 5.0  # longest pause between two attempts while a daemon runs
FORGET_AFTER_S = 3600.0  # Temporal does not announce that a failed or cancelled attempt was the last one


@dataclass(slots=True)
class ActivityTime:
    """The time of all attempts at one activity, and the start and end of the last one."""

    attempt: int
    spent_s: float = 0.0
    started_at: float = 0.0
    ended_at: float | None = None

    def is_abandoned(self, now: float) -> bool:
        return self.ended_at is not None and now - self.ended_at > FORGET_AFTER_S


@dataclass(slots=True)
class AttemptTimes:
    """The time spent on each unfinished activity, by its run and id."""

    read_clock: Callable[[], float] = time.monotonic
    by_activity: dict[str, ActivityTime] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def begin_attempt(self, key: str, attempt: int, attempt_timeout_s: float) -> float:
        """Note the start of an attempt, and return the time spent before.

        An attempt without an end counts at most `attempt_timeout_s`.
        """
        with self.lock:
            now = self.read_clock()
            self.by_activity = {
                name: entry for name, entry in self.by_activity.items() if not entry.is_abandoned(now)
            }
            if entry := self.by_activity.get(key):
                elapsed_s = now - (entry.started_at if entry.ended_at is None else entry.ended_at)
                entry.spent_s += min(elapsed_s, attempt_timeout_s if entry.ended_at is None else PAUSE_S)
                entry.attempt, entry.started_at, entry.ended_at = attempt, now, None
            else:
                entry = self.by_activity[key] = ActivityTime(attempt, started_at=now)
            return entry.spent_s

    def fail_attempt(self, key: str, attempt: int) -> float:
        """Note a failed attempt, and return the time spent. An attempt that was replaced meanwhile adds nothing."""
        with self.lock:
            entry = self.by_activity.setdefault(key, ActivityTime(attempt, started_at=self.read_clock()))
            if entry.attempt == attempt:
                entry.ended_at = self.read_clock()
                entry.spent_s += entry.ended_at - entry.started_at
            return entry.spent_s

    def forget_activity(self, key: str) -> None:
        """Forget the activity: there is no further attempt."""
        with self.lock:
            self.by_activity.pop(key, None)
