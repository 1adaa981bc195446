"""Measure how long a step has been tried.

Temporal's own timeout for all attempts continues while no daemon runs. Here only the time counts in which this
process worked on the step, so a step has its full time again after a restart of the daemon.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

PAUSE_S = 5.0  # longest pause between two attempts while a daemon runs
FORGOTTEN_S = 3600.0  # Temporal does not announce that a failed or cancelled attempt was the last one


@dataclass(slots=True)
class ActivityTime:
    """The time of all attempts at one activity, and the start and end of the last one."""

    attempt: int
    spent_s: float = 0.0
    began: float = 0.0
    ended: float | None = None

    def is_abandoned(self, now: float) -> bool:
        return self.ended is not None and now - self.ended > FORGOTTEN_S


@dataclass(slots=True)
class AttemptTimes:
    """The time spent on each unfinished activity, by its run and id."""

    now: Callable[[], float] = time.monotonic
    works: dict[str, ActivityTime] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def begin(self, key: str, attempt: int, attempt_s: float) -> float:
        """Note the start of an attempt, and return the time spent before.

        An attempt without an end counts at most `attempt_s`.
        """
        with self.lock:
            now = self.now()
            self.works = {name: work for name, work in self.works.items() if not work.is_abandoned(now)}
            if work := self.works.get(key):
                gone_s = now - (work.began if work.ended is None else work.ended)
                work.spent_s += min(gone_s, attempt_s if work.ended is None else PAUSE_S)
                work.attempt, work.began, work.ended = attempt, now, None
            else:
                work = self.works[key] = ActivityTime(attempt, began=now)
            return work.spent_s

    def fail(self, key: str, attempt: int) -> float:
        """Note a failed attempt, and return the time spent. An attempt that was replaced meanwhile adds nothing."""
        with self.lock:
            work = self.works.setdefault(key, ActivityTime(attempt, began=self.now()))
            if work.attempt == attempt:
                work.ended = self.now()
                work.spent_s += work.ended - work.began
            return work.spent_s

    def close(self, key: str) -> None:
        """Forget the activity: there is no further attempt."""
        with self.lock:
            self.works.pop(key, None)
