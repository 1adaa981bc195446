"""Measure how long a step has been tried.

Temporal's own timeout for all attempts continues while no daemon runs. Here only the time counts in which this
process worked on the step, and one pause for each attempt of an earlier daemon.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

PAUSE_S = 5.0  # longest pause between two attempts while a daemon runs
FORGET_AFTER_S = 3600.0  # Temporal does not announce that a failed or cancelled attempt was the last one
LATE_RESULT_S = 60.0  # if Temporal has not accepted a result, the next attempt begins within this time


@dataclass(slots=True)
class ActivityTime:
    """The time of all attempts at one activity, and the start and end of the last one."""

    attempt: int
    spent_s: float = 0.0
    started_at: float = 0.0
    ended_at: float | None = None
    kept_s: float = FORGET_AFTER_S  # after the end
    furthest_bytes: dict[str, int] = field(default_factory=dict)  # by transfer

    def is_abandoned(self, now: float) -> bool:
        return self.ended_at is not None and now - self.ended_at > self.kept_s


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
                entry = self.by_activity[key] = ActivityTime(attempt, (attempt - 1) * PAUSE_S, started_at=now)
            return entry.spent_s

    def end_attempt(self, key: str, attempt: int, *, advancing_s: float = 0.0, is_final: bool = False) -> float:
        """Note the end of an attempt, and return the time spent. An attempt that was replaced adds nothing.

        A final result does not reset the time, because Temporal may have given up this attempt already. The time in
        which a transfer got further is not spent.
        """
        with self.lock:
            now = self.read_clock()
            entry = self.by_activity.setdefault(key, ActivityTime(attempt, started_at=now))
            if entry.attempt == attempt:
                entry.spent_s += now - entry.started_at - advancing_s
                entry.ended_at, entry.kept_s = now, LATE_RESULT_S if is_final else FORGET_AFTER_S
            return entry.spent_s
