"""A port that was chosen for a server stays free until that server has started."""

import socket
import subprocess
import sys

import pytest

from tests.support.repository import ROOT
from worker.runtime.temporal_server import find_free_port, is_port_open, reserve_port

# Prints the port that it gets. With an argument, that port is the only candidate.
CHOOSE_PORT = """
import sys
from quorate.common.errors import Unreachable
from worker.runtime import temporal_server

if sys.argv[1:]:
    temporal_server.OWN_PORTS = range(int(sys.argv[1]), int(sys.argv[1]) + 1)
try:
    print(temporal_server.find_free_port())
except Unreachable:
    print("none")
"""


def choose_port_in_new_process(*only_candidate: str) -> str:
    argv = [sys.executable, "-c", CHOOSE_PORT, *only_candidate]
    return subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=True, timeout=60).stdout.strip()


@pytest.mark.slow
def test_port_of_ended_process_is_not_given_to_another_process() -> None:
    port = choose_port_in_new_process()
    assert choose_port_in_new_process(port) == "none"


def test_free_ports_differ_before_their_servers_have_started() -> None:
    assert len({find_free_port() for _ in range(500)}) == 500


def test_reserved_port_refuses_clients_until_its_server_listens() -> None:
    port = find_free_port()
    assert not is_port_open(port)
    with socket.create_server(("127.0.0.1", port)):
        assert is_port_open(port)


def test_restarted_server_gets_its_former_port_unless_another_listens_there() -> None:
    port = find_free_port()
    assert reserve_port(port, is_own=True)
    assert not reserve_port(port)
    with socket.create_server(("127.0.0.1", port)):
        assert not reserve_port(port, is_own=True)
