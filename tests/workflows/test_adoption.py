"""An operation whose orchestrator is gone for good, taken over from what lies on the nodes."""

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.api.enums.v1 import EventType
from temporalio.client import WorkflowHandle, WorkflowUpdateFailedError
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.engine.operation import AdoptedOperation, OperationResult
from quorate.engine.operation_records import encode_plan
from quorate.engine.plan import HoldChoice
from quorate.restore.adopt import (
    TURNS_PER_ADOPTION,
    ClaimRecord,
    NodeTraces,
    find_adoption_point,
    find_claimed_operation,
    list_finished_steps,
    parse_claim,
    require_same_text,
)
from quorate.restore.undo import describe_data_locations
from quorate.runbooks.row import Outcome
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan
from tests.support.restore.orphaned_restore import (
    FREEZING_COMMANDS,
    adopt_restore,
    find_orphan,
    list_finished_hosts,
    orphan_restore,
)
from tests.support.restore.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold
from workflows.restore import Restore

KEPT = f"{LIVE}.before-restore-1"
UNDOING = {  # the same while it is undone; OP is the operation
    "swap": f"mv -T {LIVE} {LIVE}.quorate-OP",
    "swap-restore": f"mv -T {LIVE}.before-OP",
    "fence": "timeout 10 systemctl start etcd",
    "fence-api": "timeout 10 systemctl start kube-apiserver",
    "bar": "rm -f /etc/systemd/system/etcd.service.d/00-quorate-fence",
    "stage": f"rm -rf {LIVE}.quorate-OP-g1 ",
    "claim": "mv -T /var/lib/quorate/demo/claim",
}
START = FREEZING_COMMANDS["start"]


def quick(steps: Iterable[str], *names: str) -> list[object]:
    """Those of that name; the others run with the long tests."""
    return [step if step in names else pytest.param(step, marks=pytest.mark.long) for step in steps]


BEFORE_ADMISSION = [step for step in FREEZING_COMMANDS if step not in {"admit", "start-api", "unbar", "release"}]


def claim(
    turn: int = 7, attempt: int = 1, step: str = "swap", verb: str = "nodes.swap", *, unstarted: bool = False
) -> ClaimRecord:
    return ClaimRecord("restore-1", turn, attempt, step, verb, unstarted)


class TestAdoptionPoint:
    def test_claim_file_gives_operation_and_step(self) -> None:
        assert parse_claim("restore-1 7 1 swap nodes.swap\n") == claim()
        assert parse_claim("restore-1 7 1") == claim(step="", verb="")
        assert parse_claim("restore-1 7 1 swap nodes.put_back unstarted") == claim(
            verb="nodes.put_back", unstarted=True
        )
        assert parse_claim("") is parse_claim("rubbish") is None

    def test_adoption_continues_at_latest_claim_with_higher_turn(self) -> None:
        found = NodeTraces({"a": claim(), "b": claim(6, step="fence", verb="nodes.fence")}, encode_plan(plan()))
        assert find_adoption_point(found, "demo") == AdoptedOperation(
            plan(), "swap", "nodes.swap", undoing=False, turn=TURNS_PER_ADOPTION
        )
        again = NodeTraces({"a": claim(TURNS_PER_ADOPTION + 3)}, encode_plan(plan()))
        assert find_adoption_point(again, "demo").turn == 2 * TURNS_PER_ADOPTION

    @pytest.mark.parametrize(
        ("there", "kept"),
        [
            (claim(verb="nodes.put_back"), True),
            (claim(verb="nodes.put_back", unstarted=True), False),
            (claim(step="stage", verb="nodes.discard"), False),
        ],
    )
    def test_adoption_recognizes_undo_by_its_activity(self, there: ClaimRecord, *, kept: bool) -> None:
        found = find_adoption_point(NodeTraces({"a": there}, encode_plan(plan())), "demo")
        assert (found.undoing, found.keeps_staged_data) == (True, kept)

    @pytest.mark.parametrize(
        ("claims", "text", "kind"),
        [
            ({}, "", BadInput),
            ({"a": claim(), "b": replace(claim(), operation="restore-2")}, "", Refusal),
            ({"a": claim()}, "", Refusal),
            ({"a": claim()}, "{}", Corrupt),
            ({"a": claim()}, encode_plan(plan("restore-9")), Corrupt),
            ({"a": claim(step="", verb="")}, encode_plan(plan()), Refusal),
        ],
    )
    def test_adoption_is_refused_for_unclear_claims(
        self, claims: dict[str, ClaimRecord], text: str, kind: type[Exception]
    ) -> None:
        with pytest.raises(kind):
            find_adoption_point(NodeTraces(claims, text), "demo")

    def test_adoption_of_operation_that_only_claimed_is_refused(self) -> None:
        with pytest.raises(Refusal, match="has only claimed nodes") as refusal:
            find_adoption_point(NodeTraces({"a": claim(2, step="claim", verb="nodes.claim")}, ""), "demo")
        assert "its gate `claimed`" in str(refusal.value)
        assert refusal.value.advice.format_command() == "quorate page claimed"

    @pytest.mark.parametrize(
        ("step", "message", "lies"),
        [
            ("bar", "nodes.bar", f"in {LIVE}"),
            ("swap", "nodes.swap", f"in {KEPT} if that exists, else in {LIVE}"),
            ("start", "nodes.start", f"in {KEPT}, the restored data in {LIVE}"),
            ("release", "nodes.release", f"in {KEPT}, the restored data in {LIVE}"),
            ("start", "nodes.fence", f"in {KEPT}, the restored data in {LIVE}"),
            ("swap", "nodes.put_back", f"in {KEPT} if that exists, else in {LIVE}"),
            ("bar", "nodes.unbar unstarted", f"in {LIVE}"),
            ("bar", "nodes.unbar", f"in {LIVE}, the restored data in {LIVE}.quorate-restore-1-g1"),
        ],
    )
    def test_adoption_derives_data_location_from_claimed_step(self, step: str, message: str, lies: str) -> None:
        whole, there = plan(), parse_claim(f"restore-1 7 1 {step} {message}")
        assert there
        found = find_adoption_point(NodeTraces({"a": there}, encode_plan(whole)), "demo")
        assert describe_data_locations(whole, list_finished_steps(found)) == (
            f"a, b, c: the previous data is {lies}",
        )

    def test_adoption_is_refused_for_different_plans_on_nodes(self) -> None:
        with pytest.raises(Corrupt, match="differs between a, b"):
            require_same_text({"a": "x", "b": "y"}, "plan.json")
        assert find_claimed_operation({"a": claim()}, "demo") == "restore-1"


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    return RestoreOnFakes(temporal.client, tmp_path)


async def orphaned_in_its_undo(fakes: RestoreOnFakes, part: str, *, started: bool = False) -> None:
    """Undone, and gone for good while node b hangs in the middle of an undo that the others have done."""
    fakes.machines["b"].stalls = UNDOING[part].replace("OP", fakes.operation)
    fakes.machines["c"].breaks = START if started else f"mv -T {LIVE} {LIVE}.before-"
    if part == "stage":  # after a later failure, the undo of `fence` removes the staged data
        fakes.machines["c"].breaks = "snapshot status"
    handle = await fakes.begin()
    if started:
        await wait_for_hold(handle)
        fakes.machines["c"].breaks = ""
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
    await asyncio.to_thread(fakes.machines["b"].frozen.wait, 30)
    async with asyncio.timeout(30):
        while True:
            if len(await list_finished_hosts(handle, f"undo-{part.removesuffix('-restore')}")) == 2:
                break
            await asyncio.sleep(0.05)
    await handle.terminate("everything of ours is gone")


async def noticed(handle: WorkflowHandle[Restore, OperationResult]) -> None:
    """By the workflow: an Update that came with the cancel in one task would be heard before it."""
    asked, heard = (
        EventType.EVENT_TYPE_WORKFLOW_EXECUTION_CANCEL_REQUESTED,
        EventType.EVENT_TYPE_WORKFLOW_TASK_COMPLETED,
    )
    async with asyncio.timeout(30):
        while True:
            types = [event.event_type for event in (await handle.fetch_history()).events]
            if asked in types and heard in types[types.index(asked) :]:
                return
            await asyncio.sleep(0.05)


async def adopt(fakes: RestoreOnFakes, choice: HoldChoice) -> OperationResult:
    """The hung command wakes up behind it."""
    handle = await adopt_restore(fakes)
    fakes.machines["b"].thaw.set()
    await resolve_hold(handle, 1, choice)
    return await asyncio.wait_for(handle.result(), 60)


@pytest.mark.server
@pytest.mark.parametrize("step", quick(FREEZING_COMMANDS, "stage", "swap", "start", "start-api"))
async def test_restore_adopted_at_any_step_completes(fakes: RestoreOnFakes, step: str) -> None:
    async with fakes.worker():
        await orphan_restore(fakes, step)
        result = await adopt(fakes, HoldChoice.RETRY)
    assert result.outcome == Outcome.RESTORED, result.error
    token = f"quorate-{fakes.operation}-g1"
    assert {live.partition(":")[0] for live in fakes.live.values()} == {token}
    assert [machine.claim for machine in fakes.machines.values()] == [None] * 3
    assert f"adopted at step {step.removesuffix('-place')} by bob" in result.decisions
    with pytest.raises(BadInput, match=f"{fakes.operation} has released a, b, c and has ended there"):
        find_orphan(fakes)


@pytest.mark.server
@pytest.mark.parametrize("step", quick(BEFORE_ADMISSION, "swap", "start"))
async def test_restore_adopted_before_admission_can_be_rolled_back(fakes: RestoreOnFakes, step: str) -> None:
    before = fakes.live
    async with fakes.worker():
        await orphan_restore(fakes, step)
        result = await adopt(fakes, HoldChoice.ROLLBACK)
    assert result.outcome == Outcome.UNDONE, result.error
    assert fakes.live == before
    assert {unit.state for machine in fakes.machines.values() for unit in machine.units.values()} == {"active"}
    assert [machine.claim for machine in fakes.machines.values()] == [None] * 3


@pytest.mark.server
@pytest.mark.parametrize("part", quick(UNDOING, "swap", "fence"))
async def test_adopted_undo_completes_without_leftovers(fakes: RestoreOnFakes, part: str) -> None:
    before = fakes.state
    async with fakes.worker():
        await orphaned_in_its_undo(fakes, part)
        result = await adopt(fakes, HoldChoice.RETRY)
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "adopted")
    assert fakes.state == before
    assert ([machine.claim for machine in fakes.machines.values()], result.where) == ([None] * 3, ())


@pytest.mark.server
@pytest.mark.parametrize("part", quick(["swap", "bar", "claim"], "swap"))
async def test_adopted_rollback_keeps_started_data_and_names_it(fakes: RestoreOnFakes, part: str) -> None:
    before, staged = fakes.live, f"{LIVE}.quorate-{fakes.operation}-g1"
    async with fakes.worker():
        await orphaned_in_its_undo(fakes, part, started=True)
        result = await adopt(fakes, HoldChoice.RETRY)
    assert (result.outcome, fakes.live) == (Outcome.UNDONE, before)
    assert result.where == (f"a, b, c: the previous data is in {LIVE}, the restored data in {staged}",)
    assert all(machine.exists(staged) for machine in fakes.machines.values())


@pytest.mark.long
@pytest.mark.server
async def test_undo_adopted_twice_still_completes(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    async with fakes.worker():
        await orphaned_in_its_undo(fakes, "swap")
        assert (await adopt(fakes, HoldChoice.ABORT)).outcome == Outcome.HELD
        result = await adopt(fakes, HoldChoice.RETRY)
    assert (result.outcome, fakes.state) == (Outcome.UNDONE, before)


@pytest.mark.server
async def test_adopted_restore_can_be_rolled_back_but_not_cancelled(fakes: RestoreOnFakes) -> None:
    """A cancel undoes the steps before the one that runs: here that may be done half way."""
    before = fakes.state
    async with fakes.worker():
        await orphan_restore(fakes, "swap")
        handle = await adopt_restore(fakes)
        with pytest.raises(WorkflowUpdateFailedError) as refused:
            await handle.execute_update(Restore.cancel, "bob")
        assert "held until a person chooses" in str(refused.value.cause)
        await handle.cancel()
        await noticed(handle)
        fakes.machines["b"].thaw.set()
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        result = await asyncio.wait_for(handle.result(), 60)
    assert (result.outcome, "a cancel by Temporal has no effect" in result.decisions) == (Outcome.RESTORED, True)
    assert fakes.state != before
