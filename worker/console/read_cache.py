"""Share one read between requests, so that many open pages cost Temporal and the stores no more than one page."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any, cast

ENTRIES_MAX = 256
FAILURE_S = 2.0  # a failed read is repeated after this time at the latest


@dataclass(slots=True)
class SharedRead:
    result: asyncio.Future[Any]
    max_age_s: float
    expires_at: float = math.inf  # by `time.monotonic()`; a read that is under way does not expire

    def start_ageing(self, _: object) -> None:
        has_failed = self.result.cancelled() or self.result.exception() is not None
        self.expires_at = time.monotonic() + (min(self.max_age_s, FAILURE_S) if has_failed else self.max_age_s)


@dataclass(slots=True)
class ReadCache:
    reads: dict[Hashable, SharedRead] = field(default_factory=dict)

    async def read_value[T](self, key: Hashable, max_age_s: float, read: Callable[[], Awaitable[T]]) -> T:
        """Return a recent result or error, or join the read that is under way, or start one."""
        shared, now = self.reads.get(key), time.monotonic()
        if shared is None or shared.expires_at <= now:
            self.reads = dict([each for each in self.reads.items() if each[1].expires_at > now][1 - ENTRIES_MAX :])
            shared = self.reads[key] = SharedRead(asyncio.ensure_future(read()), max_age_s)
            shared.result.add_done_callback(shared.start_ageing)
        return cast("T", await asyncio.shield(shared.result))

    def clear(self) -> None:
        self.reads.clear()
