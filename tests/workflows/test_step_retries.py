"""How often a step is tried, and for how long."""

import asyncio
import time
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import Unreachable
from quorate.engine.plan import HoldChoice
from quorate.runbooks.row import Outcome
from tests.support.restore.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold
from worker.runtime.activity_status import read_activities

pytestmark = pytest.mark.server
DAY_S = 86400


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    return RestoreOnFakes(temporal.client, tmp_path)


async def test_unforeseen_error_undoes_restore_after_three_attempts(
    fakes: RestoreOnFakes,
) -> None:
    before = fakes.state
    fakes.cluster.wrong["nodes.same"] = IndexError("list index out of range")
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "internal")
    assert result.error is not None
    assert "IndexError: list index out of range" in result.error.message
    assert fakes.cluster.asked.count("nodes.same") == 3
    assert fakes.state == before


async def test_unforeseen_error_after_point_of_no_return_holds_after_three_attempts(fakes: RestoreOnFakes) -> None:
    fakes.cluster.wrong["members.verify"] = KeyError("leader")
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert (hold.step, hold.reason) == ("verify", "cluster: KeyError: 'leader'")
        assert fakes.cluster.asked.count("members.verify") == 3
        del fakes.cluster.wrong["members.verify"]
        await resolve_hold(handle, hold.number, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED


@pytest.mark.parametrize("cause_chars", [0, 20_000], ids=["small", "above the server's size limit"])
async def test_retried_step_shows_attempt_error_and_next_try(fakes: RestoreOnFakes, cause_chars: int) -> None:
    fakes.cluster.wrong["members.verify"] = error = Unreachable("b does not answer")
    error.__cause__ = OSError("x" * cause_chars)
    async with fakes.worker():
        handle = await fakes.begin()
        async with asyncio.timeout(30):
            while True:
                found = await read_activities(await handle.describe(), None)
                if found and found[0].attempt > 2 and found[0].next_attempt_at:
                    break
                await asyncio.sleep(0.05)
        assert (found[0].failure, found[0].error_kind) == ("b does not answer", "unreachable")
        assert abs(found[0].next_attempt_at - time.time()) < 30
        del fakes.cluster.wrong["members.verify"]
        assert (await handle.result()).outcome == Outcome.RESTORED


async def test_step_without_worker_is_not_given_up(fakes: RestoreOnFakes) -> None:
    """Its server would give up a pending step when its time is over, whether or not anybody could work at it."""
    fakes.machines["b"].stalls = "systemctl stop etcd"
    async with fakes.worker():
        handle = await fakes.begin()
        await asyncio.to_thread(fakes.machines["b"].frozen.wait, 30)
        pending = (await handle.describe()).raw_description.pending_activities
        fakes.machines["b"].thaw.set()
        assert pending
        assert all(each.expiration_time.seconds - time.time() > DAY_S for each in pending)
        assert (await handle.result()).outcome == Outcome.RESTORED
