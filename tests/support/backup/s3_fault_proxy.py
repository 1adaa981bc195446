"""Between a client and an S3 server: every request goes through as it is, unless a fault says otherwise."""

import contextlib
import http.client
import re
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from http.server import BaseHTTPRequestHandler
from typing import ClassVar
from urllib.parse import urlsplit

from tests.support.http_server import serve_http

HOP_HEADERS = {"connection", "keep-alive", "transfer-encoding"}


@dataclass(frozen=True, slots=True)
class Fault:
    """What becomes of one request; nothing in it lets it pass."""

    status: int = 0  # answered in the server's place
    code: str = ""
    reset: bool = False  # the connection ends without an answer
    slow_s: float = 0.0
    spoil: bool = False  # a byte of what is sent is another one when it arrives
    cut: bool = False  # the answer ends before its end
    lose: bool = False  # the server never hears of it, and the client is told that it has
    unheard: bool = False  # the server does what it is asked, and its answer is lost
    message: str = "weather"
    text: str = ""  # the whole answer, where it is no error
    unlisted_s: float = 0.0  # a listing lacks the objects that are younger


FaultRule = Callable[["S3Request"], Fault | None]


@dataclass(frozen=True, slots=True)
class S3Request:
    """`number` counts the requests of one kind, from 1: of one verb, with one parameter or for one name."""

    verb: str
    path: str
    query: str
    number: int = 1
    headers: Mapping[str, str] = field(default_factory=dict)  # by their names in small letters

    @property
    def kind(self) -> tuple[str, str]:
        return self.verb, self.query.partition("=")[0].partition("&")[0] or self.path.rpartition("/")[2]

    def is_(self, verb: str, *words: str) -> bool:
        return self.verb == verb and all(word in self.query or word in self.path for word in words)


@dataclass
class S3Traffic:
    """What happens now; it can change while requests are under way."""

    faults: FaultRule = lambda asked: None
    asked: list[S3Request] = field(default_factory=list)
    answered_bytes: dict[int, int] = field(default_factory=dict)  # by the `id` of a request that the server answered
    lock: threading.Lock = field(default_factory=threading.Lock)

    def judge(self, verb: str, target: str, headers: Mapping[str, str]) -> tuple[S3Request, Fault]:
        parts = urlsplit(target)
        with self.lock:
            asked = S3Request(verb, parts.path, parts.query, headers=headers)
            asked = replace(asked, number=1 + sum(each.kind == asked.kind for each in self.asked))
            self.asked.append(asked)
        return asked, self.faults(asked) or Fault()


def drop_young_objects(listing: bytes, since: float) -> bytes:
    return re.sub(
        rb"<(Contents|Version)>.*?<LastModified>(.*?)</LastModified>.*?</\1>",
        lambda row: b"" if datetime.fromisoformat(row[2].decode()).timestamp() > since else row[0],
        listing,
    )


class FaultHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    behind: ClassVar[str]
    traffic: ClassVar[S3Traffic]

    def pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        asked, fault = self.traffic.judge(
            self.command, self.path, {name.lower(): value for name, value in self.headers.items()}
        )
        time.sleep(fault.slow_s)
        if fault.reset:
            self.close_connection = True
            self.connection.close()
            return
        if fault.status:
            text = fault.text or f"<Error><Code>{fault.code}</Code><Message>{fault.message}</Message></Error>"
            self.answer(fault.status, {"content-type": "application/xml"}, text.encode())
            return
        if fault.lose:
            self.answer(200, {"etag": '"00000000000000000000000000000000"'}, b"")
            return
        if fault.spoil and body:
            body = body[:-1] + bytes([body[-1] ^ 1])
        status, headers, answer = self.asked_behind(body)
        self.traffic.answered_bytes[id(asked)] = len(answer)
        if fault.unlisted_s and b"<List" in answer[:100]:
            answer = drop_young_objects(answer, time.time() - fault.unlisted_s)
        if fault.unheard:
            self.close_connection = True
            self.connection.close()
            return
        self.answer(status, headers, answer, cut=fault.cut)

    def asked_behind(self, body: bytes) -> tuple[int, dict[str, str], bytes]:
        connection = http.client.HTTPConnection(self.behind, timeout=30)
        headers = {
            name: value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS | {"expect"}
        }
        connection.request(self.command, self.path, body, headers)
        response = connection.getresponse()
        answer = response.read()
        found = {name: value for name, value in response.getheaders() if name.lower() not in HOP_HEADERS}
        connection.close()
        return response.status, found, answer

    def answer(self, status: int, headers: dict[str, str], body: bytes, *, cut: bool = False) -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() != "content-length":
                self.send_header(name, value)
        length = headers.get("Content-Length") or headers.get("content-length") if self.command == "HEAD" else None
        self.send_header("content-length", length or str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[: len(body) // 2] if cut else body)
        if cut:
            self.close_connection = True

    do_GET = do_PUT = do_POST = do_DELETE = do_HEAD = pass_on  # noqa: N815 - the library's names

    def log_message(self, *_: object) -> None:
        """The test tells what went wrong."""


@contextlib.contextmanager
def run_fault_proxy(endpoint: str) -> Iterator[tuple[str, S3Traffic]]:
    """The endpoint that leads to the one behind, and what happens on the way."""
    made = S3Traffic()
    handler = type("Here", (FaultHandler,), {"behind": urlsplit(endpoint).netloc, "traffic": made})
    with serve_http(handler) as url:
        yield url, made
