"""A lost quorum ends with one member, which the others join: the real workflow on in-memory machines."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.admission.scheduled_runs import FOLLOWER_ACTOR, SERVING_MEMO
from quorate.engine.operation import GivenApproval, OperationResult
from quorate.engine.plan import HoldChoice
from quorate.engine.record_layout import ADMISSION_FILE
from quorate.runbooks.row import Outcome
from tests.fakes.machine import start
from tests.fakes.member_files import DAMAGED_PAGE, build_database, build_log
from tests.support.cluster.demo_cluster import LIVE
from tests.support.daemon.queues import NAMES
from tests.support.endings import Ending
from tests.support.restore import first_member_on_fakes as endings
from tests.support.restore.first_member_on_fakes import JOIN_COMMAND, TRIAL_COMMAND, FirstMemberOnFakes
from tests.support.restore.lost_quorum import DATABASE, LOG, POSITION, REVISION
from tests.support.restore.orphaned_restore import adopt_restore
from tests.support.restore.restore_commands import KEEP_DATA, START_ETCD
from tests.support.restore.restore_on_fakes import approve, resolve_hold, wait_for_hold, wait_for_phase
from workflows.restore import Restore

pytestmark = pytest.mark.server

AFTER_ADMISSION = (HoldChoice.RETRY, HoldChoice.SKIP, HoldChoice.ABORT)


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> FirstMemberOnFakes:
    return FirstMemberOnFakes(temporal.client, tmp_path)


async def run_to_end(fakes: FirstMemberOnFakes, ending: Ending) -> OperationResult:
    async with fakes.worker():
        return await asyncio.wait_for((await ending(fakes)).result(), 120)


def read_kept_data(fakes: FirstMemberOnFakes) -> dict[str, str]:
    path = f"{LIVE}.before-{fakes.operation}/member/snap/db"
    return {name: each.files.get(path, "nothing") for name, each in fakes.machines.items()}


def is_fenced(fakes: FirstMemberOnFakes, name: str) -> bool:
    """Try what a reboot does."""
    return all(start(fakes.machines[name], unit) for unit in ("etcd.service", "kube-apiserver.service"))


async def test_survivor_is_restored_in_place_and_the_others_join_it(fakes: FirstMemberOnFakes) -> None:
    before = fakes.live
    result = await fakes.restore()
    assert (result.outcome, result.revision, result.findings, result.next) == (Outcome.RESTORED, REVISION, (), "")
    assert fakes.live["a"].startswith(f"quorate-{fakes.operation}-g1:{before['a'][:5000]}")
    assert (fakes.live["b"], fakes.live["c"]) == ("what the others send",) * 2
    assert fakes.joined == {"b": "voter", "c": "voter"}
    assert (fakes.list_running("etcd"), fakes.list_running("kube-apiserver")) == ("abc", "abc")
    assert read_kept_data(fakes) == before
    assert not any("--force-new-cluster" in line for line in fakes.machines["a"].ran)
    for machine in fakes.machines.values():
        assert (machine.claim, machine.tables, [path for path in machine.files if "fence" in path]) == (
            None,
            set(),
            [],
        )


@pytest.mark.long
async def test_writes_that_only_the_log_has_are_replayed_on_a_copy(fakes: FirstMemberOnFakes) -> None:
    survivor = fakes.machines["a"]
    survivor.files[DATABASE] = behind = build_database(REVISION - 3, POSITION.commit - 3)
    survivor.units["etcd.service"].state = "failed"
    result = await fakes.restore()
    assert (result.outcome, result.revision, read_kept_data(fakes)["a"]) == (Outcome.RESTORED, REVISION, behind)
    assert [name for name in (*survivor.files, *survivor.units) if "-copy" in name or "scratch" in name] == []
    assert result.findings == result.hints != ()  # a member that was silent has not counted its keys


@pytest.mark.parametrize(("name", "command"), [("a", "snapshot restore"), ("a", KEEP_DATA), ("c", KEEP_DATA)])
@pytest.mark.long
async def test_failure_before_the_start_is_undone_on_all_nodes(
    fakes: FirstMemberOnFakes, name: str, command: str
) -> None:
    before = fakes.state
    fakes.machines[name].breaks = command
    result = await fakes.restore()
    assert (result.outcome, fakes.state, fakes.joined) == (Outcome.UNDONE, before, {})
    assert ADMISSION_FILE not in fakes.records


async def test_nothing_is_stopped_on_a_survivor_that_has_another_file_open(fakes: FirstMemberOnFakes) -> None:
    before = fakes.state
    fakes.machines["a"].breaks = "flock"
    assert ((await fakes.restore()).outcome, fakes.state) == (Outcome.UNDONE, before)
    assert not [line for line in fakes.machines["a"].ran if "systemctl stop" in line]


@pytest.mark.long
async def test_damaged_page_undoes_the_restore(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["a"].files[DATABASE] += DAMAGED_PAGE
    before = fakes.state
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind, fakes.state) == (Outcome.UNDONE, "corrupt", before)


@pytest.mark.long
async def test_files_with_less_than_the_survivor_has_answered_are_not_started(fakes: FirstMemberOnFakes) -> None:
    fakes.etcd.revision += 10
    before = fakes.state
    result = await fakes.restore()
    assert (result.outcome, fakes.state) == (Outcome.UNDONE, before)
    assert [each.id for each in result.steps if each.state == "failed"] == ["stage"]


async def test_quorum_that_has_come_back_since_the_plan_undoes_the_restore(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["b"].files[LOG] = build_log(replace(POSITION, term=3, index=52, commit=52))
    before = fakes.live
    result = await fakes.restore()
    assert (result.outcome, fakes.live, fakes.list_running("etcd")) == (Outcome.UNDONE, before, "ab")
    assert [each.id for each in result.steps if each.state == "failed"] == ["logs"]


@pytest.mark.long
async def test_rollback_before_clients_are_in_returns_every_node_to_its_data(fakes: FirstMemberOnFakes) -> None:
    before = fakes.live
    result = await run_to_end(fakes, endings.rolled_back)
    assert (result.outcome, fakes.live, fakes.joined) == (Outcome.UNDONE, before, {})
    assert (fakes.list_running("etcd"), fakes.list_running("kube-apiserver")) == ("a", "abc")


@pytest.mark.long
async def test_failed_trial_of_the_third_node_holds_before_the_second_joins(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["c"].breaks = TRIAL_COMMAND
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert (hold.step, tuple(hold.choices), fakes.joined) == ("check:c", AFTER_ADMISSION, {})
        await resolve_hold(handle, hold.number, HoldChoice.ABORT)
        assert (await handle.result()).outcome == Outcome.HELD
        assert await (await handle.describe()).memo_value(SERVING_MEMO)
        backup = await fakes.client.get_workflow_handle(NAMES.workflow("demo", "backup")).describe()
    assert (await backup.memo_value("actor"), backup.parent_id) == (FOLLOWER_ACTOR, handle.id)
    assert ADMISSION_FILE in fakes.records
    assert (is_fenced(fakes, "b"), is_fenced(fakes, "c")) == (True, True)
    assert (fakes.list_running("etcd"), fakes.list_running("kube-apiserver")) == ("a", "a")


@pytest.mark.long
async def test_loss_of_the_only_voter_is_named_first_and_ends_the_note_that_it_serves(
    fakes: FirstMemberOnFakes,
) -> None:
    fakes.machines["b"].breaks = JOIN_COMMAND
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        assert (await handle.query(Restore.progress)).notes[0].startswith("etcd serves again on a")
        fakes.etcd.silent = {"a"}
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        hold = await wait_for_hold(handle, 2)
        assert hold.short_reason.startswith("cluster: the restored cluster does not serve")
        await resolve_hold(handle, 2, HoldChoice.RETRY)
        assert not (await wait_for_phase(handle, "running")).notes
        await wait_for_hold(handle, 3)
        fakes.etcd.silent, fakes.machines["b"].breaks = set(), ""
        await resolve_hold(handle, 3, HoldChoice.RETRY)
        assert (await asyncio.wait_for(handle.result(), 120)).outcome == Outcome.RESTORED


@pytest.mark.parametrize("command", [JOIN_COMMAND, START_ETCD], ids=["join", "start"])
@pytest.mark.long
async def test_skip_removes_the_learner_and_leaves_its_node_fenced(fakes: FirstMemberOnFakes, command: str) -> None:
    before = fakes.live
    fakes.machines["b"].breaks = command
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert fakes.joined == {"b": "learner"}
        await resolve_hold(handle, hold.number, HoldChoice.SKIP)
        result = await asyncio.wait_for(handle.result(), 120)
    assert (result.outcome, result.left_out) == (Outcome.RESTORED, ("b",))
    assert (result.next, fakes.joined) == ("quorate replace-member demo b", {"c": "voter"})
    assert (is_fenced(fakes, "b"), fakes.live["b"], read_kept_data(fakes)) == (True, "nothing", before)
    assert (fakes.list_running("etcd"), fakes.list_running("kube-apiserver")) == ("ac", "ac")
    assert [each.claim for each in fakes.machines.values()] == [None] * 3
    assert [bool(each.tables) for each in fakes.machines.values()] == [True, False, True]


async def test_skip_keeps_a_member_whose_promotion_has_only_lost_its_answer(fakes: FirstMemberOnFakes) -> None:
    fakes.etcd.lag, fakes.patience_s = 10**6, 2
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert hold.step == "promote:b"
        fakes.etcd.lag, fakes.etcd.joined[0] = 0, replace(fakes.etcd.joined[0], learner=False)
        await resolve_hold(handle, hold.number, HoldChoice.SKIP)
        result = await asyncio.wait_for(handle.result(), 120)
    assert (result.outcome, result.left_out, fakes.joined) == (Outcome.RESTORED, (), {"b": "voter", "c": "voter"})
    assert fakes.list_running("etcd") == "abc"


@pytest.mark.long
async def test_retry_starts_a_voter_that_has_ended(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["c"].breaks = JOIN_COMMAND
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        fakes.machines["c"].breaks, fakes.machines["b"].units["etcd.service"].state = "", "failed"
        await resolve_hold(handle, hold.number, HoldChoice.RETRY)
        result = await asyncio.wait_for(handle.result(), 120)
    assert (hold.step, result.outcome, fakes.list_running("etcd")) == ("join:c", Outcome.RESTORED, "abc")


@pytest.mark.long
async def test_adoption_goes_on_with_a_join_and_keeps_the_skipped_node_out(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["b"].breaks = fakes.machines["c"].breaks = JOIN_COMMAND
    async with fakes.worker():
        handle = await endings.decided(await fakes.begin(), HoldChoice.SKIP)
        assert (await wait_for_hold(handle, 2)).step == "join:c"
        await handle.terminate("everything of ours is gone")
        fakes.machines["c"].breaks = ""
        adopted = await endings.decided(await adopt_restore(fakes), HoldChoice.RETRY)
        result = await asyncio.wait_for(adopted.result(), 120)
    assert (result.outcome, result.revision, result.left_out) == (Outcome.RESTORED, REVISION, ("b",))
    assert (fakes.joined, is_fenced(fakes, "b"), fakes.machines["b"].claim) == ({"c": "voter"}, True, None)


@pytest.mark.long
async def test_plan_that_has_waited_for_approval_is_made_again_in_its_way(fakes: FirstMemberOnFakes) -> None:
    fakes.machines["a"].breaks = "plan.json"
    async with fakes.worker():
        handle = await fakes.begin(approved="")
        await approve(handle, GivenApproval(fakes.plan.chosen.digest(), "ann"))
        await asyncio.wait_for(handle.result(), 120)
    assert [each and each.digest() for each in fakes.shown] == [None, fakes.plan.chosen.digest()]
