"""The checks and limits that every request passes, with or without a login, and the headers of every answer."""

import asyncio
import math
import re
import socket
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import parse_qsl

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request

from quorate.inventory.console_settings import Console, is_loopback

ANSWER_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",  # with `no-referrer`, a form would be sent with `Origin: null`
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
FORWARDING_HEADER = re.compile(r"forwarded|via|x-forwarded-.*|x-real-ip|x-client-ip|true-client-ip|cf-connecting-ip")
HOST_HEADER = re.compile(r"(?:\[(?P<ipv6>[0-9a-f:]+)\]|(?P<name>[a-z0-9.-]+))(?::[0-9]{1,5})?")
FORM_TYPE = "application/x-www-form-urlencoded"


@dataclass(frozen=True, slots=True)
class Sender:
    """Where a request comes from."""

    address: str
    origin: str  # of the console, as this browser sees it
    is_local: bool  # over loopback, and through no proxy
    proxy_user: str = ""  # the name that a trusted proxy has sent


def check_request(request: Request, console: Console) -> Sender:
    """Apply all guards that need no login. HTTPException says which one refuses."""
    check_sizes(request)
    peer = request.client.host.removeprefix("::ffff:") if request.client else ""  # "" on a Unix socket
    is_local = is_loopback(peer) and not any(map(FORWARDING_HEADER.fullmatch, request.headers.keys()))
    origin = find_origin(request, console, is_local=is_local)
    check_site(request, origin)
    is_proxy = not peer or bool(console.proxy and console.proxy.has_address(peer) and not is_own_address(peer))
    forwarded_for = ",".join(request.headers.getlist("x-forwarded-for")).rpartition(",")[2].strip()[:64]
    address = forwarded_for if is_proxy and forwarded_for else peer
    return Sender(address, origin, is_local, read_proxy_user(request, console, is_proxy=is_proxy))


def check_sizes(request: Request) -> None:
    if len(request.scope["raw_path"]) + len(request.scope["query_string"]) > ADDRESS_BYTES:
        raise HTTPException(414, f"The address is longer than {ADDRESS_BYTES} bytes.")
    if sum(len(name) + len(value) for name, value in request.headers.raw) > HEADERS_BYTES:
        raise HTTPException(431, f"The headers are larger than {HEADERS_BYTES} bytes.")


def find_origin(request: Request, console: Console, *, is_local: bool) -> str:
    """Accept only known host names, because any site can point a name of its own at this address.

    A loopback name counts with any port: an SSH tunnel may end at another one.
    """
    host = request.headers.get("host", "").lower()
    if console.url and console.url.partition("://")[2] in {host, host.removesuffix(":443")}:
        return console.url
    if is_local and (match := HOST_HEADER.fullmatch(host)) and is_loopback(match["ipv6"] or match["name"]):
        return f"{request.scope['scheme']}://{host}"
    raise HTTPException(
        HTTPStatus.FORBIDDEN,
        "The console does not answer under this host name. Open the address in console.url of the inventory, "
        "or the link that `quorate console` prints.",
    )


def check_site(request: Request, origin: str) -> None:
    """Let another site do nothing but link to a page."""
    headers = request.headers
    if request.method in {"GET", "HEAD"}:
        is_other_site = headers.get("sec-fetch-site") in {"cross-site", "same-site"}
        is_allowed = not is_other_site or headers.get("sec-fetch-dest") == "document"
    else:
        is_allowed = headers.get("sec-fetch-site") == "same-origin" and headers.get("origin") == origin
    if not is_allowed:
        raise HTTPException(HTTPStatus.FORBIDDEN, "This request does not come from a page of the console.")


def read_proxy_user(request: Request, console: Console, *, is_proxy: bool) -> str:
    if not console.proxy or not (names := request.headers.getlist(console.proxy.header)):
        return ""
    if not is_proxy or len(names) > 1:
        raise HTTPException(
            HTTPStatus.FORBIDDEN,
            f"The header {console.proxy.header} counts only once, and only from another machine that is listed in "
            "console.proxy.from, or over the console's Unix socket.",
        )
    return names[0].encode("latin-1").decode(errors="replace")


def is_own_address(address: str) -> bool:
    """Tell whether any account of this machine could send from this address."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as trial:
        try:
            trial.bind((address, 0))
        except OSError:
            return False
    return True


async def read_form(request: Request) -> dict[str, str]:
    """Read a form within the limits of size and time."""
    body = b""
    try:
        async with asyncio.timeout(RECEIVE_S):
            async for chunk in request.stream():
                body += chunk
                if len(body) > FORM_BYTES:
                    message = f"The form is larger than {FORM_BYTES} bytes."
                    raise HTTPException(413, message, {"Connection": "close"})
    except TimeoutError, ClientDisconnect:
        raise HTTPException(408, f"The form has not arrived within {RECEIVE_S:g} s.") from None
    if body and request.headers.get("content-type", "").partition(";")[0].strip().lower() != FORM_TYPE:
        raise HTTPException(415, f"A form has to be sent as {FORM_TYPE}.")
    try:
        return dict(parse_qsl(body.decode(), True, errors="strict", max_num_fields=FORM_FIELDS))
    except ValueError:
        raise HTTPException(400, f"A form has to be UTF-8, with at most {FORM_FIELDS} fields.") from None


# Limits of the size and the rate of requests. docs/reference/console.md states them.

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
