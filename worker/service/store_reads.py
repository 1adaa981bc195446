"""Read from stores for callers that cannot wait long. A late read goes on, and a later caller gets its result."""

import asyncio
import math
import time
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, cast

from activities.cluster.queries import try_asking
from quorate.common.errors import NoAnswer
from worker.service.threads import start_detached

RESULTS_MAX = 32
THREADS_MAX, GROUP_THREADS_MAX = 16, 2
FAILURE_S = 2.0  # a failed read is repeated after this time
GRACE_S = 60.0  # for this long, an expired result stands in for a read that is late
POLL_S = 0.02
LATE_ANSWER = NoAnswer("the store has not been read in time; the reading goes on", late=True)


@dataclass(frozen=True, slots=True)
class ReadResult:
    value: Any = LATE_ANSWER
    expires_at: float = -math.inf  # by `time.monotonic()`


@dataclass(slots=True)
class StoreReads:
    """For one event loop. Each group of reads has few threads, so a store that hangs leaves threads for others."""

    results: dict[Hashable, ReadResult] = field(default_factory=dict)  # the newest is the last
    running: dict[tuple[Hashable, Hashable], Future[ReadResult]] = field(default_factory=dict)

    async def read_value[T](
        self, group: Hashable, key: Hashable, read: Callable[[], T], *, max_age_s: float, deadline: float
    ) -> T | NoAnswer:
        """Return a recent result, or wait for a new one until `deadline`, which is by `time.monotonic()`."""
        asked_at = time.monotonic()
        while True:
            self._collect_results()
            result = self.results.get((group, key), ReadResult())
            if result.expires_at >= asked_at:
                break
            if (group, key) not in self.running and self._has_thread_for(group):
                self.running[group, key] = start_detached(lambda: run_read(read, max_age_s))
            if time.monotonic() >= deadline:
                break
            await asyncio.sleep(POLL_S)
        return cast("T | NoAnswer", result.value)

    def _has_thread_for(self, group: Hashable) -> bool:
        return len(self.running) < THREADS_MAX and sum(each == group for each, _ in self.running) < GROUP_THREADS_MAX

    def _collect_results(self) -> None:
        for key in [key for key, each in self.running.items() if each.done()]:
            self.results.pop(key, None)
            self.results[key] = self.running.pop(key).result()
        usable = [each for each in self.results.items() if each[1].expires_at + GRACE_S > time.monotonic()]
        self.results = dict(usable[-RESULTS_MAX:])


def run_read(read: Callable[[], object], max_age_s: float) -> ReadResult:
    value = try_asking(read)
    return ReadResult(value, time.monotonic() + (FAILURE_S if isinstance(value, NoAnswer) else max_age_s))
