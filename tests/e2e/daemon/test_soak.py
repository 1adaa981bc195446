"""Twenty scheduled runs through one daemon leave it no more files and threads than it had after the first few."""

import os
import signal
from contextlib import contextmanager

import pytest

from deploy.lab.lab import Lab
from deploy.lab.process import poll_until
from tests.support.e2e.labs import run_daemon
from tests.tools.soak import __main__ as soak
from tests.tools.soak.runs import ScheduleDriver, prepare_inventory
from tests.tools.soak.usage import measure_idle_usage
from worker.runtime.temporal_server import is_healthy, read_last_server

pytestmark = [pytest.mark.lab, pytest.mark.long]

EARLY_RUN, LAST_RUN = 5, 20
POOL_SLACK = 4  # pools of threads and connections may still fill; a leak of one in three runs exceeds this


def test_scheduled_runs_with_outages_leave_no_files_and_no_threads(alone_lab: Lab) -> None:
    prepare_inventory(alone_lab, records={"keep_routine": "1h"})
    driver = ScheduleDriver(alone_lab, outage_every=6)
    with contextmanager(run_daemon)(alone_lab) as quorate:
        driver.run_until(EARLY_RUN)
        early = measure_idle_usage(quorate.pid("daemon"), 1.0)
        early_server = measure_idle_usage(quorate.pid("temporal"), 0.5)
        driver.run_until(LAST_RUN)
        last = measure_idle_usage(quorate.pid("daemon"), 2.0)
        assert driver.unexplained == []
        assert last.files <= early.files + POOL_SLACK
        assert last.threads <= early.threads + POOL_SLACK
        assert measure_idle_usage(quorate.pid("temporal"), 0.5).files <= early_server.files + POOL_SLACK
        assert len(quorate.json("snapshots", "ls", quorate.cluster)["snapshots"]) == 3


def test_soak_counts_a_restart_of_the_temporal_server(alone_lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare_inventory(alone_lab, records={"keep_routine": "1h"})
    with contextmanager(run_daemon)(alone_lab) as quorate:
        first = read_last_server(quorate.state)

        def has_new_server() -> bool:
            server = read_last_server(quorate.state)
            return server != first and is_healthy(quorate.state, server)

        def stop_first_server(_progress: str) -> None:
            if first.is_alive:
                os.kill(first.pid, signal.SIGTERM)
                assert poll_until(has_new_server, 60)

        monkeypatch.setattr(soak, "say", stop_first_server)
        seen = {row.what: row.seen for row in soak.measure_runs(alone_lab, runs=2, idle_s=0.5)}
    assert seen["Temporal server: restarts"] == 1
