"""Periodic checks: some on a thread of their own, those of clusters on a few threads that all clusters share."""

import math
import random
import re
import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from heapq import heappop, heappush
from queue import SimpleQueue

import structlog

from quorate.errors import QuorateError

THREADS = 16
PER_TARGET = 4  # a store that hangs blocks at most so many threads
NUMBER = re.compile(r"0x[0-9a-f]+|\d+")
log = structlog.get_logger("quorate.eyes")


@dataclass(slots=True, eq=False)
class PeriodicCheck:
    """One check and its interval.

    `target` is the part that it queries: a cluster, or a store that many clusters share. After a start all checks are
    due at once. With `spread` the second runs are distributed over the interval. `retry_s` is a shorter interval
    after a failure.
    """

    name: str
    run: Callable[[], None]
    every_s: float
    target: str = ""
    spread: bool = False
    retry_s: float = math.inf
    failure: str = ""
    due: float = 0.0

    def __lt__(self, other: "PeriodicCheck") -> bool:
        return self.due < other.due

    def note(self, failure: str) -> None:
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
        log.exception("a defect of ours; the check is repeated")
        return f"{type(error).__name__}: {error}"
    return ""


def start_thread(check: PeriodicCheck, closed: threading.Event) -> threading.Thread:
    """Repeat one check in a daemon thread, which does not delay the end of the process."""
    thread = threading.Thread(target=repeat_check, args=(check, closed), name=check.name, daemon=True)
    thread.start()
    return thread


def repeat_check(check: PeriodicCheck, closed: threading.Event) -> None:
    """Repeat one check. Failures during the shutdown are not logged."""
    while not closed.is_set():
        began = time.monotonic()
        failure = run_and_describe_failure(check.run)
        if not closed.is_set():
            check.note(failure)
            closed.wait(max(0.0, check.every_s - (time.monotonic() - began)))


@dataclass(slots=True)
class CheckPool:
    """Runs many checks, each at its interval, on at most THREADS threads.

    A check that is due waits for a thread, and for its turn at its target. A check that hangs blocks its thread, but
    not the end of the process.
    """

    checks: Collection[PeriodicCheck]
    asleep: list[PeriodicCheck] = field(init=False)  # a heap: the check that is due next comes first
    held_back: dict[str, deque[PeriodicCheck]] = field(default_factory=lambda: defaultdict(deque))  # by target
    under_way: Counter[str] = field(default_factory=Counter)  # by target
    ready: SimpleQueue[PeriodicCheck | None] = field(default_factory=SimpleQueue)
    changed: threading.Condition = field(default_factory=threading.Condition)
    threads: int = 0
    closed: bool = False

    def __post_init__(self) -> None:
        self.asleep, self.checks = list(self.checks), frozenset(self.checks)

    def start(self) -> None:
        threading.Thread(target=self._dispatch, name="checks", daemon=True).start()
        self._add_threads()

    def replace_checks(self, checks: Collection[PeriodicCheck]) -> None:
        """Run these checks from now on. New ones are due at once, the others keep their times."""
        with self.changed:
            for check in checks:
                if check not in self.checks:
                    heappush(self.asleep, check)
            self.checks = frozenset(checks)
            self.changed.notify()
        self._add_threads()

    def _add_threads(self) -> None:
        while self.threads < min(THREADS, len(self.checks)):
            threading.Thread(target=self._work, name=f"checks-{self.threads}", daemon=True).start()
            self.threads += 1

    def close(self) -> None:
        with self.changed:
            self.closed = True
            self.changed.notify()
        for _ in range(THREADS):
            self.ready.put(None)

    def _dispatch(self) -> None:
        """Hand out what is due, the longest overdue first."""
        with self.changed:
            while not self.closed:
                wait_s = self.asleep[0].due - time.monotonic() if self.asleep else None
                if wait_s is None or wait_s > 0:
                    self.changed.wait(wait_s)
                    continue
                check = heappop(self.asleep)
                if check not in self.checks:
                    continue
                if self.under_way[check.target] < PER_TARGET:
                    self._hand_out(check)
                else:
                    self.held_back[check.target].append(check)

    def _hand_out(self, check: PeriodicCheck) -> None:
        self.under_way[check.target] += 1
        self.ready.put(check)

    def _work(self) -> None:
        while (check := self.ready.get()) and not self.closed:
            began = time.monotonic()
            failure = run_and_describe_failure(check.run) if check in self.checks else check.failure
            if self.closed:
                return
            check.note(failure)
            interval_s = check.every_s * (random.random() if check.spread else 1.0)  # noqa: S311
            check.due, check.spread = began + min(interval_s, check.retry_s if failure else math.inf), False
            with self.changed:
                self._put_back(check)

    def _put_back(self, check: PeriodicCheck) -> None:
        self.under_way[check.target] -= 1
        if behind := self.held_back[check.target]:
            self._hand_out(behind.popleft())
        heappush(self.asleep, check)
        if self.asleep[0] is check:  # otherwise the dispatcher waits for an earlier check
            self.changed.notify()
