"""What a load balancer and a supervisor are told of the daemon, over HTTP."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress
from http.client import HTTPConnection

import pytest

from quorate.common.errors import Unreachable
from worker.daemon.monitoring.metrics_server import MetricBoard, serve_metrics
from worker.daemon.process.health import DaemonReadiness, poll_temporal

pytestmark = pytest.mark.slow  # each server takes half a second to stop


@pytest.fixture
def readiness() -> DaemonReadiness:
    return DaemonReadiness()


@pytest.fixture
def port(readiness: DaemonReadiness) -> Iterator[int]:
    with serve_metrics(MetricBoard(), "127.0.0.1", 0, readiness) as port:
        yield port


def ask(port: int, path: str, method: str = "GET") -> tuple[int, str]:
    connection = HTTPConnection("127.0.0.1", port, timeout=10)
    connection.request(method, path)
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def test_health_and_readiness_are_ok_while_daemon_works(port: int) -> None:
    assert ask(port, "/healthz") == (200, "ok\n")
    assert ask(port, "/readyz?verbose") == (200, "ok\n")
    assert ask(port, "/readyz", "HEAD") == (200, "")


def test_standby_daemon_is_healthy_but_not_ready(port: int, readiness: DaemonReadiness) -> None:
    readiness.is_active = False
    assert ask(port, "/healthz") == (200, "ok\n")
    assert ask(port, "/readyz") == (503, "another daemon is active, this one is on standby\n")
    assert ask(port, "/readyz", "HEAD") == (503, "")


@pytest.mark.parametrize(
    ("silent_s", "answer"), [(29, (200, "ok\n")), (31, (503, "Temporal did not answer for 31 s\n"))]
)
def test_daemon_is_not_ready_after_30_s_without_temporal(
    port: int, readiness: DaemonReadiness, silent_s: int, answer: tuple[int, str]
) -> None:
    readiness.temporal_answered_at = time.monotonic() - silent_s
    assert ask(port, "/readyz") == answer
    assert ask(port, "/healthz") == (200, "ok\n")


def test_daemon_with_stuck_event_loop_is_not_healthy(port: int, readiness: DaemonReadiness) -> None:
    readiness.loop_ran_at = time.monotonic() - 61
    assert ask(port, "/healthz") == (503, "the daemon has been stuck for 61 s\n")


def test_metrics_path_still_answers_beside_health_paths(port: int) -> None:
    for path in ("/metrics", "/", "/healthz/more"):
        status, text = ask(port, path)
        assert status == 200
        assert "quorate_build_info" in text
    assert ask(port, "/readyz", "POST")[0] == 405


@pytest.mark.parametrize("answers", [True, False])
def test_readiness_counts_only_successful_temporal_answers(answers: bool) -> None:
    async def asked() -> None:
        if not answers:
            raise Unreachable("no answer")

    async def main() -> DaemonReadiness:
        readiness = DaemonReadiness(loop_ran_at=0.0, temporal_answered_at=0.0)
        with suppress(TimeoutError):
            await asyncio.wait_for(poll_temporal(asked, readiness), 0.1)
        return readiness

    readiness = asyncio.run(main())
    assert readiness.loop_ran_at > 0
    assert (readiness.temporal_answered_at > 0) is answers
