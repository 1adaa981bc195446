"""A restore passes the daemon's check on a real server, and then keeps the settings that were admitted.

The daemon also makes the plan that a command shows, and uses it if the operation starts at once.
"""

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from temporalio.api.enums.v1 import EventType
from temporalio.client import WorkflowExecutionStatus, WorkflowFailureError, WorkflowHandle
from temporalio.exceptions import ApplicationError
from temporalio.testing import WorkflowEnvironment

from activities.cluster.claim_scan import ClaimScan
from activities.cluster.fresh_plans import FRESH_S
from quorate.common.advice import advise
from quorate.common.errors import Archived
from quorate.engine.before_and_after import LookInput
from quorate.engine.operation import AdoptedOperation, GivenApproval, OperationRequest, OperationResult
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, HoldChoice
from quorate.engine.temporal_names import ServerNames
from quorate.inventory.parser import parse_inventory
from tests.fakes.machine import FakeHosts
from tests.support.daemon.edited_inventory import format_inventory
from tests.support.daemon.planning_daemon import PlanningDaemon, run_planning_daemon
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.restore.orphaned_restore import find_orphan, orphan_restore
from tests.support.restore.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold
from tests.support.restore.restore_through_service import wrap_wiring
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.admission import AdmissionActivity
from worker.daemon.temporal.registry import WORKFLOWS
from worker.daemon.temporal.replay_check import find_replay_difference
from worker.daemon.temporal.task_queues import build_queue_workers
from worker.inventory_file import load_settings
from worker.service.operations import daemon_query
from worker.service.operations.plan_and_run import plan_operation, run_planned_operation
from worker.service.operations.requests import approve_shown_plan
from worker.service.operations.waiting import Waiting
from worker.service.server_query import open_operations
from workflows.admission import AdmissionInterceptor
from workflows.restore import Restore

pytestmark = pytest.mark.server
SCHEDULED = EventType.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED
Handle = WorkflowHandle[Restore, OperationResult]


@dataclass
class AdmittingDaemon:
    """The workers of a daemon whose inventory demands two people, on in-memory machines."""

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


@pytest.fixture
async def planner(
    temporal: WorkflowEnvironment, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[PlanningDaemon]:
    monkeypatch.setattr(daemon_query, "SILENT_S", 60.0)  # the daemon shares this process
    async with run_planning_daemon(temporal.client, tmp_path) as running:
        yield running


async def test_plan_is_used_at_once_and_made_again_after_a_second_person(planner: PlanningDaemon) -> None:
    planner.fakes.people = 2
    planned = await plan_operation(wrap_wiring(planner.wiring), "restore", planner.request, starts_at_once=True)
    async with asyncio.timeout(120), open_operations(planner.wiring.settings) as client:
        assert await client.list_open_runs() == ()
        run = await client.start_operation("restore", approve_shown_plan(planned.request, planned.plan))
        async for status in client.watch_status(run, 120):
            if awaiting := status.awaiting:
                break
        assert awaiting
        assert await planner.fetch_plan(operation="restore-2") is None  # the cluster is busy
        assert (planner.surveys, planner.looks) == (1, 1)

        planner.fakes.shut = (Gate("claimed", "by another operation"),)
        await client.send_update(run, "approve", GivenApproval(awaiting.digest, "kim", until=awaiting.until))
        assert ((await client.read_result(run)).outcome, planner.surveys) == ("refused", 2)
        assert {each.kind for each in await client.list_recent_runs()} <= {"restore"}


async def test_change_while_a_person_reads_the_plan_voids_the_confirmation(planner: PlanningDaemon) -> None:
    planned = await plan_operation(wrap_wiring(planner.wiring), "restore", planner.request)
    planner.fakes.moved = {"bump": 7}
    result = await run_planned_operation(planner.wiring.settings, planned, Waiting(timeout_s=120))
    assert result.error
    assert result.error.kind == "not-approved"


async def test_plan_is_not_used_if_it_is_old_outdated_incomplete_or_for_another_request(
    planner: PlanningDaemon,
) -> None:
    fresh, approved = planner.wiring.fresh_plans, approve_shown_plan(planner.request, planner.fakes.plan)
    assert await planner.fetch_plan()
    assert (fresh.take_plan(approved), fresh.take_plan(approved)) == (planner.fakes.plan, None)

    assert await planner.fetch_plan(overrides=("quorum-healthy",))
    assert fresh.take_plan(approved) is None

    assert await planner.fetch_plan()
    planner.clock.sleep(FRESH_S)
    assert fresh.take_look(LookInput("demo", approved.settings, for_operation=approved.operation)) is None
    assert fresh.take_plan(approved) is None

    planner.during_survey = lambda _: fresh.take_plan(replace(approved, operation="freeze-1"))
    assert await planner.fetch_plan()
    assert fresh.take_plan(approved) is None

    planner.during_survey = lambda surveyor: vars(surveyor.stores)["hung_at"].update({"/here": 0.0})
    assert await planner.fetch_plan()
    assert fresh.take_plan(approved) is None


async def test_daemon_surveys_only_with_its_own_settings(planner: PlanningDaemon) -> None:
    for copy in ({"approval": {"people": 1}}, {"etcd": {"data_dir": "/data/etcd"}}):
        settings = parse_inventory(format_inventory(None, "demo", **copy), "copy.yaml").cluster("demo")
        assert await planner.fetch_plan(settings=settings) is None
    assert (planner.surveys, planner.looks) == (0, 0)


async def test_messages_and_the_error_of_the_daemons_survey_reach_the_command(planner: PlanningDaemon) -> None:
    def fail(surveyor: Any) -> None:
        surveyor.report_progress("still waiting for b")
        raise Archived("the backup is archived", next=advise("page", "errors", comment="says what to do"))

    planner.during_survey, messages = fail, list[str]()
    with pytest.raises(Archived, match="^the backup is archived$") as failure:
        await planner.fetch_plan(messages.append)
    assert failure.value.advice == advise("page", "errors", comment="says what to do")
    assert (messages, planner.surveys) == (["still waiting for b"], 1)


async def test_slow_survey_is_reported_while_it_runs_and_an_interrupt_ends_its_query(planner: PlanningDaemon) -> None:
    def hang(surveyor: Any) -> None:
        surveyor.report_progress("still waiting for b")
        may_end.wait(120)

    planner.during_survey, may_end, messages = hang, threading.Event(), asyncio.Queue[str]()
    command = asyncio.create_task(planner.fetch_plan(messages.put_nowait))
    assert await asyncio.wait_for(messages.get(), 60) == "still waiting for b"
    command.cancel()
    await asyncio.wait([command])
    async with open_operations(planner.wiring.settings) as client:
        query = client.get_workflow_handle(client.names.get_plan_query_id(planner.fakes.operation), None)
        assert (await query.describe()).status is WorkflowExecutionStatus.TERMINATED
    may_end.set()
