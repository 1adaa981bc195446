"""The waits run here, against real sockets."""

import socket
import subprocess
from collections.abc import Iterator

import pytest

from quorate.node.supervision.static_pod import build_accept_wait, build_listener_wait

NEVER_S = 600
DEADLINE_S = 60


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield listening


def test_listener_wait_ends_when_one_port_listens(server: socket.socket) -> None:
    wait = build_listener_wait((1, server.getsockname()[1]), NEVER_S)
    assert subprocess.run(wait.argv, check=False, timeout=DEADLINE_S).returncode == 0


def test_wait_succeeds_after_its_time_limit() -> None:
    assert subprocess.run(build_listener_wait((1,), 1).argv, check=False, timeout=DEADLINE_S).returncode == 0


def test_accept_wait_ends_only_when_connection_is_accepted(server: socket.socket) -> None:
    wait = build_accept_wait((server.getsockname()[1],), DEADLINE_S * 2)
    with socket.create_connection(server.getsockname()), subprocess.Popen(wait.argv) as waiting:
        with pytest.raises(subprocess.TimeoutExpired):
            waiting.wait(0.5)
        with server.accept()[0]:
            assert waiting.wait(DEADLINE_S) == 0
