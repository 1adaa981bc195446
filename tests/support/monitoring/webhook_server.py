"""A real HTTP server that writes down what it is told, and answers as it is bid."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from typing import Any

from tests.support.http_server import serve_http


@dataclass
class WebhookServer:
    url: str = ""
    status: int = 200
    calls: list[tuple[str, str, Any]] = field(default_factory=list)  # method, path, what JSON says

    @property
    def bodies(self) -> list[Any]:
        return [body for _, _, body in self.calls]


@contextmanager
def run_webhook_server() -> Iterator[WebhookServer]:
    hook = WebhookServer()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.answer(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))

        def do_GET(self) -> None:
            self.answer(None)

        def answer(self, body: Any) -> None:
            hook.calls.append((self.command, self.path, body))
            self.send_response(hook.status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()

        def log_message(self, format: str, *args: Any) -> None:  # noqa: A002 - the library's name
            """Nothing: a URL is a secret."""

    with serve_http(Handler) as hook.url:
        yield hook
