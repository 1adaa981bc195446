"""Server-sent events. An event says only that something has changed; the script then fetches its page again."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from http import HTTPStatus

from starlette.exceptions import HTTPException
from starlette.responses import Response, StreamingResponse

from worker.console.limits import EVENT_STREAMS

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
