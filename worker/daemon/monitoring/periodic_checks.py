"""Periodic checks: some on a thread of their own, those of clusters on a few threads that all clusters share."""

import math
import random
import re
import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush

import structlog

from quorate.common.errors import QuorateError

THREADS = 16
PER_TARGET = 4  # a store that hangs blocks at most so many threads
BLOCKED_S = 60.0  # a target is blocked if all its checks have been running for so long
NUMBER = re.compile(r"0x[0-9a-f]+|\d+")
Interval = float | Callable[[], float]  # a function, if a reload of the inventory can change it
log = structlog.get_logger("quorate.monitoring")


@dataclass(slots=True, eq=False)
class PeriodicCheck:
    """One check and its interval.

    `target` is the part that it queries: a cluster, or a store that many clusters share. After a start all checks are
    due at once. With `spread` the second runs are distributed over the interval. `retry_s` is a shorter interval
    after a failure.
    """

    name: str
    run: Callable[[], None]
    every_s: Interval
    target: str = ""
    spread: bool = False
    retry_s: Interval = math.inf
    is_requested: bool = False  # somebody waits for a run that has not begun
    failure: str = ""  # of the last run
    due_at: float = 0.0  # by `time.monotonic()`

    def __lt__(self, other: PeriodicCheck) -> bool:
        return self.due_at < other.due_at

    def choose_interval_s(self) -> float:
        """Return the time from the start of the last run to that of the next."""
        every_s, retry_s = (each() if callable(each) else each for each in (self.every_s, self.retry_s))
        interval_s = every_s * (random.random() if self.spread else 1.0)  # noqa: S311
        return min(interval_s, retry_s) if self.failure else interval_s

    def record_result(self, failure: str) -> None:
        """Log when a failure begins and when it ends. One that differs only in its numbers is the same."""
        if NUMBER.sub("", failure) != NUMBER.sub("", self.failure):
            if failure:
                log.warning("failing", what=self.name, error=failure)
            else:
                log.info("well again", what=self.name)
        self.failure = failure


def run_and_describe_failure(run: Callable[[], None]) -> str:
    """Run the check, and return its error as text; empty if it succeeded."""
    try:
        run()
    except QuorateError as error:
        return str(error)
    except Exception as error:
        if threading.main_thread().is_alive():  # an ending process refuses new threads, which is no defect
            log.exception("a defect of ours; the check is repeated")
        return f"{type(error).__name__}: {error}"
    return ""


def start_thread(check: PeriodicCheck, stop_event: threading.Event) -> threading.Thread:
    """Repeat one check in a daemon thread, which does not delay the end of the process."""
    thread = threading.Thread(target=repeat_check, args=(check, stop_event), name=check.name, daemon=True)
    thread.start()
    return thread


def repeat_check(check: PeriodicCheck, stop_event: threading.Event) -> None:
    """Repeat one check. Failures during the shutdown are not logged."""
    while not stop_event.is_set():
        started_at = time.monotonic()
        failure = run_and_describe_failure(check.run)
        if not stop_event.is_set():
            check.record_result(failure)
            stop_event.wait(max(0.0, check.choose_interval_s() - (time.monotonic() - started_at)))


@dataclass(slots=True)
class CheckPool:
    """Runs many checks, each at its interval, on at most THREADS threads. A thread ends when no check is due.

    A check that is due waits for a thread, and for its turn at its target. A check that hangs blocks its thread, but
    not the end of the process.
    """

    checks: Collection[PeriodicCheck]
    scheduled: list[PeriodicCheck] = field(init=False)  # a heap: the check that is due next comes first
    waiting_by_target: dict[str, deque[PeriodicCheck]] = field(
        default_factory=lambda: defaultdict(deque)
    )  # due, by busy target
    running_by_target: Counter[str] = field(default_factory=Counter)  # by target
    run_queue: deque[PeriodicCheck] = field(default_factory=deque)
    condition: threading.Condition = field(default_factory=threading.Condition)
    started_at: dict[PeriodicCheck, float] = field(default_factory=dict)  # of running checks, by `time.monotonic()`
    blocked_s: float = BLOCKED_S
    thread_limit: int = THREADS
    thread_count: int = 0
    is_closed: bool = False

    def __post_init__(self) -> None:
        self.scheduled, self.checks = list(self.checks), frozenset(self.checks)

    def start(self) -> None:
        threading.Thread(target=self._dispatch_checks, name="checks", daemon=True).start()

    def replace_checks(self, checks: Collection[PeriodicCheck]) -> None:
        """Run these checks from now on. New ones are due at once, the others keep their times."""
        with self.condition:
            for check in checks:
                if check not in self.checks:
                    heappush(self.scheduled, check)
            self.checks = frozenset(checks)
            self.condition.notify()

    def request_runs(self, checks: Collection[PeriodicCheck]) -> None:
        """Make these checks due now. One that is running is repeated when it has ended."""
        with self.condition:
            for check in checks:
                check.due_at, check.is_requested = 0.0, True
            heapify(self.scheduled)
            self.condition.notify()

    def relieve_blocked_targets(self) -> set[str]:
        """Return the targets whose checks all hang, and replace their threads, so that other targets get a turn."""
        with self.condition:
            now = time.monotonic()
            hanging = Counter(check.target for check, at in self.started_at.items() if now - at > self.blocked_s)
            blocked = {target for target, count in hanging.items() if count >= PER_TARGET}
            self.thread_limit = THREADS + PER_TARGET * len(blocked)
            for _ in self.run_queue:
                self._add_thread()
            return blocked

    def close(self) -> None:
        with self.condition:
            self.is_closed = True
            self.condition.notify()

    def _dispatch_checks(self) -> None:
        """Give the checks that are due to the threads, the longest overdue first."""
        with self.condition:
            while not self.is_closed:
                wait_s = self.scheduled[0].due_at - time.monotonic() if self.scheduled else None
                if wait_s is None or wait_s > 0:
                    self.condition.wait(wait_s)
                    continue
                check = heappop(self.scheduled)
                if check not in self.checks:
                    continue
                if self.running_by_target[check.target] < PER_TARGET:
                    self._queue_check(check)
                    self._add_thread()
                else:
                    self.waiting_by_target[check.target].append(check)

    def _queue_check(self, check: PeriodicCheck) -> None:
        self.running_by_target[check.target] += 1
        self.run_queue.append(check)

    def _add_thread(self) -> None:
        if self.thread_count < self.thread_limit:
            with suppress(RuntimeError):  # the system has no thread now; the next one that starts runs the check
                threading.Thread(target=self._run_checks, name=f"checks-{self.thread_count}", daemon=True).start()
                self.thread_count += 1

    def _take_check(self) -> PeriodicCheck | None:
        """Return the next check; None if the calling thread has to end."""
        with self.condition:
            if self.run_queue and not self.is_closed:
                self.started_at[self.run_queue[0]] = time.monotonic()
                return self.run_queue.popleft()
            self.thread_count -= 1
            return None

    def _run_checks(self) -> None:
        while check := self._take_check():
            started_at, check.is_requested = time.monotonic(), False
            failure = run_and_describe_failure(check.run) if check in self.checks else check.failure
            if self.is_closed:
                return
            check.record_result(failure)
            interval_s = check.choose_interval_s()
            with self.condition:
                check.due_at, check.spread = 0.0 if check.is_requested else started_at + interval_s, False
                self._reschedule_check(check)

    def _reschedule_check(self, check: PeriodicCheck) -> None:
        del self.started_at[check]
        self.running_by_target[check.target] -= 1
        if waiting := self.waiting_by_target[check.target]:
            self._queue_check(waiting.popleft())
        heappush(self.scheduled, check)
        if self.scheduled[0] is check:  # otherwise the dispatcher waits for an earlier check
            self.condition.notify()
