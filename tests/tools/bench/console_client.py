"""A client that sends the console the same requests as a browser with `console.js`, and draws nothing."""

import gzip
import re
import socket
import threading
import time
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote, urlsplit

import yaml

from deploy.lab.errors import LabError
from deploy.lab.https import NoAnswerError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from tests.tools.bench.command import Quorate

FETCH_S, SILENCE_S, RETRY_S = 15, 45, 3  # as in console.js
REFRESH_HEADER = "X-Quorate-Refresh"
SUBJECT = re.compile(r'<body[^>]* data-of="([^"]+)"')


@dataclass(frozen=True, slots=True)
class FetchedPage:
    html: str
    server_ms: float
    sent_bytes: int


@dataclass(frozen=True, slots=True)
class ConsoleClient:
    address: str
    cookie: str

    def fetch_page(self, path: str, *, is_refresh: bool = False) -> FetchedPage:
        """The console renders the page anew, unless this is a refresh."""
        headers = {"Cookie": self.cookie, "Accept-Encoding": "gzip", **({REFRESH_HEADER: "1"} if is_refresh else {})}
        try:
            with closing(HTTPConnection(self.address, timeout=FETCH_S)) as connection:
                connection.request("GET", path, headers=headers)
                answer = connection.getresponse()
                sent = answer.read()
        except (OSError, HTTPException) as error:
            raise NoAnswerError(f"GET {path}: {error}") from error
        if answer.status != HTTPStatus.OK:
            raise NoAnswerError(f"GET {path}: status {answer.status}")
        body = gzip.decompress(sent) if answer.getheader("Content-Encoding") == "gzip" else sent
        return FetchedPage(body.decode(), float(answer.headers["Server-Timing"].partition("dur=")[2]), len(sent))


def enable_console(lab: Lab) -> None:
    config = Path(lab.config)
    config.write_text(yaml.safe_dump(yaml.safe_load(config.read_text()) | {"console": {"listen": "127.0.0.1:0"}}))


def log_in(quorate: Quorate) -> ConsoleClient:
    link = urlsplit(quorate.read("console", "--no-browser")["url"])
    with closing(HTTPConnection(link.netloc, timeout=FETCH_S)) as connection:
        connection.request("GET", f"{link.path}?{link.query}")
        answer = connection.getresponse()
    if not (cookie := answer.getheader("Set-Cookie")):
        raise LabError(f"the console refuses the link of `quorate console` with status {answer.status}")
    return ConsoleClient(link.netloc, cookie.partition(";")[0])


@dataclass(slots=True)
class OpenPage:
    """A visible tab: it listens for events, and fetches its page again after each."""

    client: ConsoleClient
    path: str
    html: str = ""
    listening_since: float | None = None
    fetches: int = 0
    failures: list[str] = field(default_factory=list)
    closed: threading.Event = field(default_factory=threading.Event)
    stream: socket.socket | None = None

    def stay_current(self) -> None:
        while not self.closed.is_set():
            try:
                self._fetch_page()
                self._follow_events()
            except (NoAnswerError, OSError, HTTPException) as error:
                if not self.closed.is_set():
                    self.failures.append(str(error))
            self.closed.wait(RETRY_S)

    def close(self) -> None:
        self.closed.set()
        if self.stream:
            with suppress(OSError):
                self.stream.shutdown(socket.SHUT_RDWR)

    def _fetch_page(self) -> None:
        self.html = self.client.fetch_page(self.path, is_refresh=bool(self.html)).html
        self.fetches += 1

    def _follow_events(self) -> None:
        if not (subject := SUBJECT.search(self.html)):  # its operation has ended
            self.closed.wait()
            return
        with closing(HTTPConnection(self.client.address, timeout=SILENCE_S)) as connection:
            connection.request("GET", f"/events?of={quote(subject[1])}", headers={"Cookie": self.client.cookie})
            self.stream = connection.sock
            events = connection.getresponse()
            if events.status != HTTPStatus.OK:
                raise NoAnswerError(f"GET /events: status {events.status}")
            self.listening_since = self.listening_since or time.time()
            while not self.closed.is_set() and (line := events.readline()):
                if line.startswith(b"event: changed"):
                    self._fetch_page()
        raise NoAnswerError("GET /events: the stream has ended")


@contextmanager
def open_page(client: ConsoleClient, path: str) -> Iterator[OpenPage]:
    page = OpenPage(client, path)
    thread = threading.Thread(target=page.stay_current, daemon=True)
    thread.start()
    try:
        yield page
    finally:
        page.close()
        thread.join()
