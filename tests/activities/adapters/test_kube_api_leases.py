"""The write of a lease, at an API server that answers with conflicts."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import urllib3

from activities.adapters.kube_api import KubeApi
from quorate.common.errors import Unreachable


@contextmanager
def serve_lease(write_statuses: list[int]) -> Iterator[KubeApi]:
    """Serve a lease. Each write takes the first of these statuses out of the list."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.answer(200)

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.answer(write_statuses.pop(0))

        def answer(self, status: int) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(b'{"metadata": {"name": "canary"}}')

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        try:
            yield KubeApi(url, urllib3.PoolManager(), url)
        finally:
            server.shutdown()


def test_lease_is_written_again_after_another_writer_came_first() -> None:
    statuses = [409, 200, 500]
    with serve_lease(statuses) as api:
        api.write_lease("canary", "drill")
    assert statuses == [500]


def test_write_of_a_lease_fails_if_the_conflicts_do_not_end() -> None:
    with serve_lease([409] * 3) as api, pytest.raises(Unreachable, match="with 409"):
        api.write_lease("canary", "drill")
