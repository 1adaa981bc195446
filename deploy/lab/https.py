"""JSON over mutual TLS: etcd's gateway and the API server both speak it."""

import json
import socket
import ssl
from dataclasses import dataclass
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from activities.adapters.tls import build_tls_context

TIMEOUT_S = 30
NEAR_DSCP = 7  # marks the connections of a client beside the nodes, which a link does not delay


@dataclass(frozen=True, slots=True)
class Identity:
    """Whom to trust and who we are, as paths of PEM files."""

    ca: str
    cert: str
    key: str

    def context(self) -> ssl.SSLContext:
        context = build_tls_context(Path(self.ca) if self.ca else None)
        context.load_cert_chain(self.cert, self.key)
        return context


class NoAnswerError(Exception):
    """No answer, or not the one asked for."""


class NearConnection(HTTPSConnection):
    def __init__(self, netloc: str, context: ssl.SSLContext, timeout_s: float) -> None:
        super().__init__(netloc, context=context, timeout=timeout_s)
        self.tls = context

    def connect(self) -> None:
        self.sock = self.tls.wrap_socket(socket.socket(), server_hostname=self.host)
        self.sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, NEAR_DSCP << 2)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock.settimeout(self.timeout)
        self.sock.connect((self.host, self.port))


class Caller:
    """One kept-alive connection; not for two threads at once."""

    def __init__(self, url: str, identity: Identity, timeout_s: float = TIMEOUT_S) -> None:
        self.url, self.headers = url, {"Content-Type": "application/json"}
        self.connection = NearConnection(urlsplit(url).netloc, identity.context(), timeout_s)

    def call(self, method: str, path: str, body: object = None, fine: tuple[int, ...] = (200, 201)) -> Any:
        """The JSON that came back, or the bare text where it is not JSON."""
        sent = None if body is None else json.dumps(body)
        try:
            self.connection.request(method, path, sent, self.headers)
            answer = self.connection.getresponse()
            text = answer.read()
        except (OSError, HTTPException) as error:
            self.connection.close()
            raise NoAnswerError(f"{method} {self.url}{path}: {error}") from error
        if answer.status not in fine:
            raise NoAnswerError(f"{method} {self.url}{path}: {answer.status} {text[:300].decode(errors='replace')}")
        return json.loads(text) if text[:1] in (b"{", b"[") else text.decode()
