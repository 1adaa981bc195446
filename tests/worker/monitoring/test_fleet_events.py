"""The fleet learns from the daemon's own workers what an operation does. No periodic check runs in these tests."""

import asyncio

import pytest

from quorate.engine.operation import GivenApproval
from tests.support.daemon.daemon_workers import wait_for_answer
from tests.support.restore.restore_on_fakes import approve
from tests.support.restore.steered_restore import steer_restore
from worker.daemon.monitoring.monitor import DaemonMonitor

pytestmark = [pytest.mark.server, pytest.mark.slow]


async def test_fleet_shows_that_a_restore_waits_and_that_it_has_ended(client, tmp_path, patient_queries):
    async def wait_for_fleet(condition):
        async def look():
            await asyncio.to_thread(monitor.fleet.run_server_queries)
            monitor.fleet.publish_fleet()
            return condition(monitor.fleet.get_fleet())

        return await wait_for_answer(look)

    async with steer_restore(client, tmp_path) as restore:
        backend = restore.console.backend
        monitor = DaemonMonitor(backend.wiring, backend.operations, asyncio.get_running_loop())
        monitor.fleet.watch_clusters()
        restore.list_approvers()
        await restore.start()
        (status,) = await wait_for_fleet(lambda fleet: fleet.waiting_operations)
        await approve(restore.handle, GivenApproval(status.awaiting.digest, "kim"))
        await wait_for_fleet(lambda fleet: fleet.list_finished_runs("demo") and not fleet.open_operations)
        assert await restore.read_outcome() == "restored"
        assert monitor.fleet.clusters["demo"].outdated_at
