"""`quorate maintain` as an operation: a backup first, then one member after another."""

import asyncio
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.engine.operation import OperationResult
from quorate.engine.plan import HoldChoice
from quorate.runbooks.table import get_exit_code
from tests.support.daemon.running_workflow import SLEEPING_QUEUE, SleepingWorkflow
from tests.support.daemon.temporal_worker import build_worker
from tests.support.restore.restore_on_fakes import resolve_hold, wait_for_hold
from tests.support.rolling.maintenance_on_fakes import MaintenanceOnFakes, backup_request

pytestmark = [pytest.mark.slow, pytest.mark.server]


@pytest.fixture
def world(temporal: WorkflowEnvironment, tmp_path: Path) -> MaintenanceOnFakes:
    return MaintenanceOnFakes(temporal.client, tmp_path)


DEFRAGMENTED = [f"members.defragment {name}" for name in "abc"]
ASKED = ["members.compact", *DEFRAGMENTED, "members.disarm", "members.compare", "kubernetes.ready"]


async def test_a_backup_comes_first_and_then_one_member_after_another(world: MaintenanceOnFakes) -> None:
    async with world.worker():
        result = await world.run("maintain", backup=backup_request("verified"), confirmed=True)
    assert (result.outcome, get_exit_code(result), result.findings) == ("maintained", 0, ()), result.error
    assert world.cluster.asked == ASKED
    steps = {(step.id, step.host): step.state for step in result.steps}
    assert steps["backup", "cluster"] == steps["defrag:b", "b"] == "done"
    assert [machine.claim for machine in world.machines.values()] == [None] * 3


@pytest.mark.parametrize(("outcome", "message"), [("failed", "the store is away"), ("suspect", "it has shrunk")])
async def test_without_a_backup_that_counts_nothing_is_changed(
    world: MaintenanceOnFakes, outcome: str, message: str
) -> None:
    async with world.worker():
        result = await world.run("maintain", backup=backup_request(outcome), confirmed=True)
    assert (result.outcome, get_exit_code(result), world.cluster.asked) == ("undone", 9, [])
    assert result.error
    assert message in result.error.message
    assert [machine.claim for machine in world.machines.values()] == [None] * 3


async def test_a_member_that_cannot_be_defragmented_is_held_and_skipped_alone(world: MaintenanceOnFakes) -> None:
    world.cluster.wrong["members.defragment b"] = "its disk is full"
    async with world.worker():
        handle = await world.start("maintain", backup=backup_request("verified"), confirmed=True)
        hold = await wait_for_hold(handle)
        assert (hold.step, hold.choices) == ("defrag:b", (HoldChoice.RETRY, HoldChoice.SKIP, HoldChoice.ABORT))
        assert "its disk is full" in hold.reason
        await resolve_hold(handle, hold.number, HoldChoice.SKIP)
        result = await handle.result()
    assert (result.outcome, result.findings) == ("maintained", ("step defrag:b was skipped",))
    assert world.cluster.asked.count("members.defragment a") == 1
    assert world.cluster.asked[-4:] == ASKED[-4:]


async def test_api_server_that_was_not_drained_is_a_finding(world: MaintenanceOnFakes) -> None:
    world.cluster.facts["members.defragment"] = {"undrained": "a: no nft"}
    async with world.worker():
        result = await world.run("maintain", backup=backup_request("verified"), confirmed=True)
    assert (result.outcome, get_exit_code(result)) == ("maintained", 0)
    assert "API servers waited while b was defragmented (a: no nft)" in result.findings


async def test_data_that_fills_the_quota_ends_it_and_releases_the_nodes(world: MaintenanceOnFakes) -> None:
    world.cluster.facts["members.disarm"] = {"full": "a uses 95 of 100 MiB: events"}
    async with world.worker():
        result = await world.run("maintain", backup=backup_request("verified"), confirmed=True)
    assert (result.outcome, get_exit_code(result)) == ("full", 3)
    assert result.findings == ("a uses 95 of 100 MiB: events",)
    assert world.cluster.asked == ASKED[:5]
    assert [machine.claim for machine in world.machines.values()] == [None] * 3


async def test_scheduled_maintenance_is_approved_by_its_schedule(world: MaintenanceOnFakes) -> None:
    async with world.worker():
        due = await (await world.start_due()).result()
        result = await world.client.get_workflow_handle("quorate/demo/op", result_type=OperationResult).result()
    assert (due.outcome, due.operation, due.reason) == ("maintained", result.operation, "")
    assert result.decisions == ("approved by schedule",)
    assert world.cluster.asked == ASKED


async def test_scheduled_maintenance_that_a_gate_refuses_is_skipped_with_its_reason(
    world: MaintenanceOnFakes,
) -> None:
    async with world.worker():
        due = await (await world.start_due(overrides=())).result()
    assert (due.outcome, world.cluster.asked) == ("skipped", [])
    assert due.reason.startswith("not-worth-it: there is little to free")


async def test_scheduled_maintenance_without_a_backup_that_counts_is_undone(world: MaintenanceOnFakes) -> None:
    async with world.worker():
        due = await (await world.start_due(backup="failed")).result()
    assert (due.outcome, world.cluster.asked) == ("undone", [])
    assert "the store is away" in due.reason


@pytest.mark.parametrize(
    ("slot", "holder", "outcome", "reason"),
    [
        ("op", "restore-1", "skipped", "restore-1 has claimed the cluster"),
        ("backup", "backup-1", "maintained", ""),
    ],
)
async def test_scheduled_maintenance_waits_for_a_backup_and_leaves_out_its_turn_beside_other_operations(
    world: MaintenanceOnFakes, slot: str, holder: str, outcome: str, reason: str
) -> None:
    async with world.worker(), build_worker(world.client, task_queue=SLEEPING_QUEUE, workflows=[SleepingWorkflow]):
        other = await world.client.start_workflow(
            SleepingWorkflow.run,
            id=f"quorate/demo/{slot}",
            task_queue=SLEEPING_QUEUE,
            memo={"operation": holder},
        )
        running = asyncio.create_task((await world.start_due()).result())
        await asyncio.wait([running], timeout=3)
        await other.terminate()
        due = await asyncio.wait_for(running, 60)
    assert (due.outcome, due.reason) == (outcome, reason)
