"""Limits for the small HTTP servers of the standard library, which would start a thread for every connection."""

import socket
import threading
import time
from collections import Counter
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from io import BytesIO
from socketserver import TCPServer, ThreadingMixIn
from typing import Any

CONNECTIONS_MAX = 400  # the discovery of `kubectl` sends up to 300 requests at once
NEW_CONNECTIONS_MAX, RATE_PERIOD_S = 1000, 10.0  # from one address
HEADERS_BYTES_MAX = 32 << 10
SILENCE_S = 60.0
TOO_MANY = b"HTTP/1.0 429 Too Many Requests\r\nRetry-After: %d\r\nContent-Length: 0\r\n\r\n" % RATE_PERIOD_S


class LimitedServer(ThreadingMixIn, TCPServer):
    """A full server closes its oldest connection, so that silent clients cannot lock out a probe of its health."""

    daemon_threads = True
    request_queue_size = CONNECTIONS_MAX

    def __init__(self, *arguments: Any) -> None:
        self._connections = dict[socket.socket, None]()  # the oldest is the first
        self._lock = threading.Lock()
        self._counts, self._counted_since = Counter[str](), time.monotonic()
        super().__init__(*arguments)

    def verify_request(self, request: Any, client_address: Any) -> bool:
        if time.monotonic() - self._counted_since > RATE_PERIOD_S:
            self._counts, self._counted_since = Counter(), time.monotonic()
        self._counts[client_address[0]] += 1
        if self._counts[client_address[0]] > NEW_CONNECTIONS_MAX:
            with suppress(OSError):
                request.send(TOO_MANY)
            return False
        with self._lock:
            self._connections[request] = None
            if len(self._connections) > CONNECTIONS_MAX:
                del self._connections[oldest := next(iter(self._connections))]
                with suppress(OSError):
                    oldest.shutdown(socket.SHUT_RDWR)
        return True

    def shutdown_request(self, request: Any) -> None:
        with self._lock:
            self._connections.pop(request, None)
        super().shutdown_request(request)


class LimitedHandler(BaseHTTPRequestHandler):
    """Limits the size of the headers and the silence of a client, and logs nothing."""

    timeout = SILENCE_S

    def handle(self) -> None:
        with suppress(ConnectionError, TimeoutError):
            super().handle()

    def parse_request(self) -> bool:
        headers, connection = b"", self.rfile
        while line := connection.readline(HEADERS_BYTES_MAX + 1 - len(headers)):
            headers += line
            if line.isspace():
                break
        self.rfile = BytesIO(headers)
        try:
            is_valid = super().parse_request()
        finally:
            self.rfile = connection
        if is_valid and len(headers) > HEADERS_BYTES_MAX:
            self.send_error(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
            return False
        return is_valid

    def log_message(self, *_: object) -> None:
        """Log nothing, because any stranger could fill the log."""
