"""What open pages share: the events that say what has changed, and one read for all of them."""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, cast

from starlette.exceptions import HTTPException
from starlette.responses import Response, StreamingResponse

from worker.console.request_checks import EVENT_STREAMS

# Server-sent events. An event says only that something has changed; the script then fetches its page again.

POLL_S = 1.0
QUIET_S = 15.0  # the ages on a page change although no state does, and a silent stream would look like a lost one
EVENTS_PER_S = 20  # of all streams together, so that open pages take a bounded share of the daemon's processor time
CHANGED_EVENT = "event: changed\ndata:\n\n"


@dataclass(slots=True)
class EventStreams:
    count: int = 0
    next_turn_at: float = 0.0  # by `time.monotonic()`

    def open_stream(self, get_version: Callable[[], object], is_allowed: Callable[[], bool]) -> Response:
        if self.count >= EVENT_STREAMS:
            raise HTTPException(HTTPStatus.TOO_MANY_REQUESTS, f"At most {EVENT_STREAMS} pages are kept up to date.")
        events = self._send_events(get_version, is_allowed)
        return StreamingResponse(events, media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    async def _send_events(
        self, get_version: Callable[[], object], is_allowed: Callable[[], bool]
    ) -> AsyncIterator[str]:
        """Begin with an event, because something may have changed since the page was made."""
        self.count += 1
        try:
            yield ": connected\n\n"
            while is_allowed():
                await self._wait_for_turn()
                version, quiet_until = get_version(), time.monotonic() + QUIET_S
                yield CHANGED_EVENT
                await asyncio.sleep(POLL_S)
                while get_version() == version and time.monotonic() < quiet_until:  # noqa: ASYNC110 - threads change it
                    await asyncio.sleep(POLL_S)
        finally:
            self.count -= 1

    async def _wait_for_turn(self) -> None:
        turn_at = max(self.next_turn_at, time.monotonic())
        self.next_turn_at = turn_at + 1 / EVENTS_PER_S
        await asyncio.sleep(turn_at - time.monotonic())


# Share one read between requests, so that many open pages cost Temporal and the stores no more than one page.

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
