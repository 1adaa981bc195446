"""Input beyond a limit gets a clear refusal, with little memory and in little time."""

import json
import re
import socket
import subprocess
import sys
from contextlib import ExitStack
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from quorate.drill.sandbox.api_server import ApiAnswer
from tests.support.repository import ROOT
from worker.daemon.monitoring.metrics_server import MetricBoard, serve_metrics
from worker.daemon.process.health import DaemonReadiness
from worker.runtime import limited_server
from worker.service.backup.browse import serve_read_only_api

DEADLINE_S = 120
ANSWERS = {
    "etcd": r"failed: Range of a .*: the answer is larger than the limit of 1 GiB",
    "metrics": r"returned: /metrics of a .* is larger than the limit of 16 MiB",
    "compressed metrics": r"returned: /metrics of a .* is larger than the limit of 16 MiB",
    "API server": r"unreachable: the answer of .* to GET /api/v1/nodes is larger than the limit of 512 MiB",
    "announced answer": r"unreachable: .* is larger than the limit of 512 MiB",
    "nested answer": r"unreachable: .* with invalid or too deeply nested JSON",
    "webhook": r"returned: delivered",
    "outcome": r"returned: \(\(\), \['prod/operations/restore-.*/outcome.json'\]\)",
    "record": r"corrupt: the record record/ is larger than the limit of 1 GiB",
    "program": r"bad-input: .* one of its entries is larger than the limit of 256 MiB",
    "header": r"bad-input: .* one of its entries is larger than the limit of 64 KiB",
    "entries": r"bad-input: .* it has more than the limit of 2,000 entries",
    "directory": r"bad-input: .* File is larger than the limit of 256 MiB",
    "zip index": r"corrupt: .* its index is larger than the limit of 8 MiB",
    "zip method": r"corrupt: .* it has another compression than deflate: unpack it first",
    "kit": r"corrupt: .* is not a kit: .* is larger than the limit of 1 GiB",
    "bundle": r"corrupt: bundle is larger than the limit of 512 MiB",
    "signature": r"bad-input: --signature -: .* is larger than the limit of 64 MiB.*",
    "records": r"returned: \[None, None, None\]",
}


@pytest.fixture(scope="module")
def answers(tmp_path_factory):
    argv = [sys.executable, "-m", "tests.support.cli.oversized_inputs", tmp_path_factory.mktemp("oversized")]
    process = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert process.returncode == 0, process.stderr
    return json.loads(process.stdout)


@pytest.mark.parametrize("name", ANSWERS)
def test_oversized_input_is_refused_under_a_cap_on_memory(answers, name):
    assert re.fullmatch(ANSWERS[name], answers[name])


@pytest.fixture(params=["metrics", "browse"])
def url(request):
    if request.param == "metrics":
        with serve_metrics(MetricBoard(), "127.0.0.1", 0, DaemonReadiness()) as port:
            yield urlsplit(f"http://127.0.0.1:{port}/metrics")
    else:
        with serve_read_only_api(lambda *_: ApiAnswer(200, b"{}")) as root:
            yield urlsplit(f"{root}/api")


def request_status(url, **headers):
    connection = HTTPConnection(url.netloc, timeout=DEADLINE_S)
    try:
        connection.request("GET", url.path, headers=headers)
        return connection.getresponse().status
    finally:
        connection.close()


def test_silent_clients_lose_their_connections_to_new_ones(url, monkeypatch):
    monkeypatch.setattr(limited_server, "CONNECTIONS_MAX", 3)
    with ExitStack() as stack:
        silent = [stack.enter_context(socket.create_connection((url.hostname, url.port), 30)) for _ in range(3)]
        assert request_status(url) == 200
        assert silent[0].recv(1) == b""


def test_address_that_connects_too_often_is_refused_until_the_period_ends(url, monkeypatch):
    monkeypatch.setattr(limited_server, "NEW_CONNECTIONS_MAX", 2)
    monkeypatch.setattr(limited_server, "RATE_PERIOD_S", 3600)
    assert [request_status(url) for _ in range(2)] == [200, 200]
    with socket.create_connection((url.hostname, url.port), DEADLINE_S) as connection:
        assert connection.recv(100).startswith(b"HTTP/1.0 429 ")
    monkeypatch.setattr(limited_server, "RATE_PERIOD_S", 0)
    assert request_status(url) == 200


def test_large_headers_are_refused(url):
    assert request_status(url, cookie="a" * (limited_server.HEADERS_BYTES_MAX // 2)) == 200
    assert request_status(url, cookie="a" * limited_server.HEADERS_BYTES_MAX) == 431
