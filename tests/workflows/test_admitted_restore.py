"""A restore passes the daemon's check on a real server, and then keeps the settings that were admitted."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from temporalio.api.enums.v1 import EventType
from temporalio.client import WorkflowFailureError, WorkflowHandle
from temporalio.exceptions import ApplicationError
from temporalio.testing import WorkflowEnvironment

from activities.cluster.claim_scan import ClaimScan
from quorate.engine.operation import AdoptedOperation, GivenApproval, OperationRequest, OperationResult
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import HoldChoice
from quorate.inventory.parser import parse_inventory
from quorate.schedule.temporal_names import ServerNames
from tests.fakes.machine import FakeHosts
from tests.support.edited_inventory import format_inventory
from tests.support.orphaned_restore import find_orphan, orphan_restore
from tests.support.queues import STEPS_QUEUE
from tests.support.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.admission import AdmissionActivity
from worker.daemon.temporal.registry import WORKFLOWS
from worker.daemon.temporal.replay_check import find_replay_difference
from worker.daemon.temporal.task_queues import build_queue_workers
from worker.inventory_file import load_settings
from workflows.admission import AdmissionInterceptor
from workflows.restore import Restore

pytestmark = pytest.mark.server
SCHEDULED = EventType.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED
Handle = WorkflowHandle[Restore, OperationResult]


@dataclass
class AdmittingDaemon:
    """The workers of a daemon whose inventory demands two people, on machines of memory."""

    fakes: RestoreOnFakes
    path: Path

    def write(self, **cluster: Any) -> None:
        self.path.write_text(format_inventory({"state_dir": str(self.path.parent)}, **cluster))

    async def start(self, stack: AsyncExitStack) -> None:
        self.write()
        self.inventory = InventoryInForce(load_settings(self.path))
        admit = AdmissionActivity(self.inventory, ClaimScan(FakeHosts(self.fakes.machines)).found).admit
        activities, client = [*self.fakes.activities(), admit], self.fakes.client
        await stack.enter_async_context(
            build_queue_workers(client, ServerNames(), "tests", activities, [admit], stack, AdmissionInterceptor())
        )

    async def request(self, copy: dict[str, Any], **choices: Any) -> Handle:
        """Ask for a restore from a copy of the inventory with other fields."""
        inventory, fakes = parse_inventory(format_inventory(**copy), "copy.yaml"), self.fakes
        asked = OperationRequest(
            fakes.operation, "demo", inventory.cluster("demo"), inventory.stores["here"], "ann", RestoreOptions()
        )
        asked = replace(asked, approved=fakes.plan.chosen.digest(), **choices)
        return await fakes.client.start_workflow(
            Restore.run, asked, id=f"quorate/{fakes.operation}", task_queue=STEPS_QUEUE
        )


@pytest.fixture
async def daemon(temporal: WorkflowEnvironment, tmp_path: Path) -> AdmittingDaemon:
    return AdmittingDaemon(RestoreOnFakes(temporal.client, tmp_path / "journals"), tmp_path / "quorate.yaml")


async def read_refusal(handle: Handle) -> str:
    with pytest.raises(WorkflowFailureError) as failure:
        await asyncio.wait_for(handle.result(), 120)
    assert isinstance(failure.value.cause, ApplicationError)
    return failure.value.cause.message


async def test_lower_approval_another_kind_of_id_and_a_made_up_adoption_change_nothing(
    daemon: AdmittingDaemon,
) -> None:
    before = daemon.fakes.state
    made_up = AdoptedOperation(daemon.fakes.plan, "claim", "nodes.claim", undoing=False, turn=1000)
    async with AsyncExitStack() as stack:
        await daemon.start(stack)
        assert "in approval of demo" in await read_refusal(await daemon.request({"approval": {"people": 1}}))
        assert "not the id of a restore" in await read_refusal(await daemon.request({}, operation="backup-1"))
        assert "nothing to adopt" in await read_refusal(await daemon.request({}, adopted=made_up))
    assert (daemon.fakes.state, daemon.fakes.closed) == (before, [])


async def test_open_restore_has_the_daemons_references_survives_a_reload_and_replays(daemon: AdmittingDaemon) -> None:
    daemon.fakes.people = 2
    async with AsyncExitStack() as stack:
        await daemon.start(stack)
        handle = await daemon.request({"ssh": {"identity": "file:/ann/id"}})
        async with asyncio.timeout(120):
            while True:
                if awaiting := (await handle.query(Restore.progress)).awaiting:
                    break
                await asyncio.sleep(0.05)
        daemon.write(name="other")
        daemon.inventory.reload("edit")
        assert await find_replay_difference(WORKFLOWS, await handle.fetch_history()) == ""
        await handle.execute_update(Restore.approve, GivenApproval(awaiting.digest, "kim", until=awaiting.until))
        assert (await asyncio.wait_for(handle.result(), 120)).outcome == "restored"
    events = (await handle.fetch_history()).events
    _admission, *steps = (e.activity_task_scheduled_event_attributes for e in events if e.event_type == SCHEDULED)
    inputs = b"".join(each.data for step in steps for each in step.input.payloads)
    assert (b'"file:/age"' in inputs, b"/ann/id" in inputs) == (True, False)


async def test_broken_glass_is_admitted(daemon: AdmittingDaemon) -> None:
    daemon.fakes.people = 2
    async with AsyncExitStack() as stack:
        await daemon.start(stack)
        handle = await daemon.request({}, incident="INC-1", reason="nobody is awake")
        assert (await asyncio.wait_for(handle.result(), 120)).outcome == "restored"


async def test_adoption_from_a_copy_with_other_rules_continues_where_the_nodes_are(daemon: AdmittingDaemon) -> None:
    fakes = daemon.fakes
    async with fakes.worker():
        await orphan_restore(fakes, "swap")
        fakes.machines["b"].thaw.set()
    async with AsyncExitStack() as stack:
        await daemon.start(stack)
        handle = await daemon.request({"approval": {"people": 1}}, adopted=replace(find_orphan(fakes), step="start"))
        assert (await wait_for_hold(handle)).step == "swap"
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        assert (await asyncio.wait_for(handle.result(), 120)).outcome == "restored"
