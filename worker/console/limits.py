"""Limits of the size and the rate of requests. docs/reference/console.md states them."""

import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus

from starlette.exceptions import HTTPException

ADDRESS_BYTES = 2048  # path and query
HEADERS_BYTES = 32 * 1024  # a login proxy adds large cookies
FORM_BYTES, FORM_FIELDS = 16 * 1024, 32
RECEIVE_S = 10.0  # for each of the TLS handshake, the headers and the form
ANSWER_S = 60.0
CONNECTIONS, EVENT_STREAMS = 600, 400
COUNTED_SENDERS = 4096


@dataclass(slots=True)
class RateLimit:
    """At most `count` events of one sender in any `period_s` seconds."""

    what: str
    count: int
    period_s: float
    clock: Callable[[], float] = time.monotonic
    times_by_sender: dict[str, deque[float]] = field(default_factory=dict)  # the most recent sender is the last

    def check_room(self, sender: str) -> None:
        times = self.times_by_sender.get(sender, ())
        if len(times) == self.count and (wait_s := math.ceil(next(iter(times)) + self.period_s - self.clock())) > 0:
            raise HTTPException(
                HTTPStatus.TOO_MANY_REQUESTS,
                f"The limit is {self.count} {self.what} in {self.period_s:g} s. Try again in {wait_s} s.",
                {"Retry-After": str(wait_s)},
            )

    def count_event(self, sender: str) -> None:
        self.check_room(sender)
        times = self.times_by_sender.pop(sender, None) or deque(maxlen=self.count)
        times.append(self.clock())
        self.times_by_sender[sender] = times
        if len(self.times_by_sender) > COUNTED_SENDERS:
            del self.times_by_sender[next(iter(self.times_by_sender))]


class RateLimits:
    """A person who has logged in is counted by name, so that strangers at the same address cannot lock them out."""

    def __init__(self) -> None:
        self.anonymous_requests = RateLimit("requests without a login", 100, 10.0)
        self.requests = RateLimit("requests", 1000, 10.0)
        self.actions = RateLimit("actions", 30, 60.0)
        self.failed_logins = RateLimit("failed logins", 5, 60.0)
