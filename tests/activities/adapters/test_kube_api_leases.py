"""The write of a lease, at an API server that answers with conflicts."""

from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler

import pytest
import urllib3

from activities.adapters.kube_api import KubeApi
from quorate.common.errors import Unreachable
from tests.support.http_server import serve_http


@contextmanager
def serve_lease(read_statuses: list[int], write_statuses: list[int], methods: list[str]) -> Iterator[KubeApi]:
    """Serve a lease. Each request takes the first status out of its list, and each write notes its method."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.answer(read_statuses.pop(0))

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            methods.append(self.command)
            self.answer(write_statuses.pop(0))

        def do_POST(self) -> None:
            self.do_PUT()

        def answer(self, status: int) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(b'{"metadata": {"name": "canary"}}')

    with serve_http(Handler) as url:
        yield KubeApi(url, urllib3.PoolManager(), url)


@pytest.mark.parametrize(("first_read", "first_write"), [(200, "PUT"), (404, "POST")])
def test_lease_is_written_again_after_another_writer_came_first(first_read: int, first_write: str) -> None:
    methods: list[str] = []
    with serve_lease([first_read, 200], [409, 200], methods) as api:
        api.write_lease("canary", "drill")
    assert methods == [first_write, "PUT"]


def test_write_of_a_lease_fails_if_the_conflicts_do_not_end() -> None:
    with serve_lease([200] * 3, [409] * 3, []) as api, pytest.raises(Unreachable, match="with 409"):
        api.write_lease("canary", "drill")
