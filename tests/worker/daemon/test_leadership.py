"""One daemon of an inventory is active at a time, on a real Temporal server."""

import asyncio
from contextlib import AsyncExitStack
from uuid import uuid4

import pytest
from temporalio.client import Client
from temporalio.contrib.pydantic import pydantic_data_converter
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import Busy, Unreachable
from quorate.engine.temporal_names import ServerNames
from worker.daemon.temporal.leadership import LEASE_S, DaemonLeadership, DaemonLease, read_boot_clock_s, run_candidate
from workflows.active_daemon import HEARTBEAT_TIMEOUT

pytestmark = pytest.mark.server


@pytest.fixture
def names() -> ServerNames:
    return ServerNames(uuid4().hex)


async def client(temporal: WorkflowEnvironment) -> Client:
    """Of another process: one has one worker for each queue."""
    there = temporal.client.service_client.config.target_host
    return await Client.connect(there, data_converter=pydantic_data_converter)


async def lease_of(leadership: DaemonLeadership, within_s: float) -> DaemonLease | None:
    try:
        return await asyncio.wait_for(leadership.wait_for_lease(), within_s)
    except TimeoutError:
        return None


async def test_standby_daemon_takes_over_when_active_one_ends(
    temporal: WorkflowEnvironment, names: ServerNames
) -> None:
    async with AsyncExitStack() as first_ends:
        first = await first_ends.enter_async_context(run_candidate(await client(temporal), names, "1@a"))
        held = await lease_of(first, 5)
        assert held
        async with run_candidate(await client(temporal), names, "2@b") as second:
            assert await lease_of(second, 1) is None
            assert (await second.read_holder()).name == "1@a"
            with pytest.raises(Busy, match="1@a"):
                await asyncio.wait_for(second.wait_for_lease(standby=False), 20)
            held.require_valid()
            await first_ends.aclose()
            taken = await lease_of(second, 5)
            assert taken
            taken.require_valid()
            with pytest.raises(Unreachable, match="may no longer be the active one"):
                held.require_valid()


async def test_leadership_lease_ends_before_task_is_reassigned() -> None:
    lease = DaemonLease(until_s=read_boot_clock_s() + 0.05)
    lease.require_valid()
    assert HEARTBEAT_TIMEOUT.total_seconds() > LEASE_S
    await asyncio.sleep(0.06)
    with pytest.raises(Unreachable):
        lease.require_valid()
