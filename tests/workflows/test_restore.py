"""The real workflow on the real server; the machines are in memory, and refuse what real ones refuse."""

import asyncio
import random
from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.client import WorkflowUpdateFailedError
from temporalio.testing import WorkflowEnvironment

from activities.engine import interceptors
from activities.engine.interceptors import run_attempt
from quorate.common.errors import DidNotConverge
from quorate.common.protobuf import encode_protobuf_field
from quorate.engine.approval import describe_consequence
from quorate.engine.operation import GivenApproval
from quorate.engine.plan import HoldChoice
from quorate.etcd.database.wal import ENTRY_RECORD
from quorate.restore.key_listing_step import omit_key_listing
from quorate.runbooks.row import Outcome
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan_with_authentication
from tests.support.restore.restore_commands import KEEP_DATA, PLACE_DATA, START_ETCD, STOP_ETCD
from tests.support.restore.restore_on_fakes import (
    MEMBER_SNAPSHOT,
    RestoreOnFakes,
    approve,
    resolve_hold,
    wait_for_hold,
    wait_for_phase,
)
from workflows.restore import Restore

OLD_LOG = f"{LIVE}/member/wal/0.wal"
pytestmark = pytest.mark.server

BAR = "install -D -m 0644 /dev/stdin"
STAGE = "snapshot restore"


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    return RestoreOnFakes(temporal.client, tmp_path)


def restored(fakes: RestoreOnFakes) -> bool:
    token = f"quorate-{fakes.operation}-g1"
    return all(live.startswith(f"{token}:the backup's bytes") for live in fakes.live.values())


@pytest.mark.parametrize("cached", [100, 0], ids=["at once", "replayed at every step"])
async def test_restore_replaces_data_on_all_nodes_and_keeps_old_data(fakes: RestoreOnFakes, cached: int) -> None:
    result = await fakes.restore(cached=cached)
    assert result.outcome == Outcome.RESTORED
    assert restored(fakes)
    for name, machine in fakes.machines.items():
        assert machine.files[f"{LIVE}.before-{fakes.operation}/member/snap/db"] == f"the old data of {name}"
        assert machine.claim is None
        assert not [path for path in machine.files if "fence" in path]
    assert (result.served_revision, result.cluster_id) == (10**9 + 42, "c2")
    assert result.outage_s is not None
    assert fakes.closed == [result]


@pytest.mark.parametrize("stuck", [STAGE, BAR, STOP_ETCD, KEEP_DATA, PLACE_DATA])
async def test_undo_restores_all_nodes_after_failed_step(fakes: RestoreOnFakes, stuck: str) -> None:
    before = fakes.state
    fakes.machines["b"].breaks = stuck
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "command-failed")
    assert result.error is not None
    assert "b: " in result.error.message
    assert fakes.state == before


def switch_off(fakes: RestoreOnFakes) -> None:
    for machine in fakes.machines.values():
        machine.units["etcd.service"].state = "inactive"


def left_of_the_copy(fakes: RestoreOnFakes) -> list[str]:
    there = fakes.machines["a"]
    return [name for name in (*there.files, *there.directories, *there.units) if "-copy" in name or "scratch" in name]


async def test_restore_from_member_uses_its_snapshot_on_all_nodes(fakes: RestoreOnFakes) -> None:
    fakes.replays = True
    switch_off(fakes)
    result = await fakes.restore()
    assert (result.outcome, result.snapshot, result.revision) == (
        Outcome.RESTORED,
        MEMBER_SNAPSHOT.id,
        MEMBER_SNAPSHOT.revision,
    )
    assert restored(fakes)
    assert any("--force-new-cluster" in line for line in fakes.machines["a"].ran)
    assert left_of_the_copy(fakes) == []
    assert result.next == "quorate backup demo"


@pytest.mark.parametrize("stuck", ["cp -a", "systemd-run", "take"])
async def test_failed_member_snapshot_is_undone_without_leftovers(fakes: RestoreOnFakes, stuck: str) -> None:
    fakes.replays = True
    switch_off(fakes)
    fakes.before = dict.fromkeys("abc", "inactive")
    before = fakes.state
    fakes.machines["a"].breaks = stuck
    fakes.cluster.wrong["members.take"] = "the store is away" if stuck == "take" else ""
    result = await fakes.restore()
    assert result.outcome == Outcome.UNDONE
    assert left_of_the_copy(fakes) == []
    assert fakes.state["b"] == before["b"]


@pytest.mark.parametrize("stuck", ["plan.json", "snapshot status"], ids=["claim", "stage"])
async def test_undo_starts_member_that_has_exited_by_itself(fakes: RestoreOnFakes, stuck: str) -> None:
    fakes.machines["b"].files[OLD_LOG] = "the log"
    before = fakes.state
    fakes.machines["b"].breaks = stuck
    fakes.machines["b"].units["etcd.service"].state = "failed"
    result = await fakes.restore()
    assert (result.outcome, result.findings, fakes.state) == (Outcome.UNDONE, (), before)


async def test_undo_starts_no_exited_member_that_has_lost_its_log(fakes: RestoreOnFakes) -> None:
    machine = fakes.machines["b"]
    machine.breaks, machine.units["etcd.service"].state = "snapshot status", "failed"
    assert ((await fakes.restore()).outcome, machine.units["etcd.service"].state) == (Outcome.UNDONE, "failed")


async def test_undo_starts_no_stopped_member_whose_database_was_deleted(fakes: RestoreOnFakes) -> None:
    del fakes.machines["a"].files[f"{LIVE}/member/snap/db"]
    fakes.machines["b"].breaks = PLACE_DATA
    result = await fakes.restore()
    assert [each.units["etcd.service"].state for each in fakes.machines.values()] == ["inactive", "active", "active"]
    assert result.outcome == Outcome.UNDONE
    assert [finding.endswith("a: etcd.service is inactive") for finding in result.findings] == [True]


async def test_undo_frees_staged_data_before_it_starts_stopped_members(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = PLACE_DATA
    assert (await fakes.restore()).outcome == Outcome.UNDONE
    removal = f"rm -rf {LIVE}.quorate-{fakes.operation}-g1 "
    for machine in fakes.machines.values():
        assert [part for line in machine.ran for part in (START_ETCD, removal) if part in line] == [
            removal,
            START_ETCD,
        ]


async def test_undo_starts_exited_member_before_its_api_server(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].files[OLD_LOG] = "the log"
    fakes.replays, fakes.before = True, {"a": "inactive"}
    fakes.machines["a"].units["etcd.service"].state = "inactive"
    before, machine, start_api = fakes.state, fakes.machines["b"], "timeout 10 systemctl start kube-apiserver"
    machine.breaks, machine.units["etcd.service"].state = "snapshot status", "failed"
    assert ((await fakes.restore()).outcome, fakes.state) == (Outcome.UNDONE, before)
    assert [part for line in machine.ran for part in (START_ETCD, start_api) if part in line] == [
        START_ETCD,
        start_api,
    ]


async def test_full_disk_undoes_restore_and_names_stopped_member(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].files[OLD_LOG] = "the log"
    fakes.machines["b"].breaks = "etcd.service"
    fakes.machines["b"].free_bytes = 4 * 2**20
    fakes.machines["b"].units["etcd.service"].state = "failed"
    before = fakes.state
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "no-space")
    assert result.findings == ("should run, and does not: b: etcd.service is failed",)
    assert fakes.state == before
    assert not [line for line in fakes.machines["b"].ran if "default" in line]


async def test_changed_snapshot_fails_restore_without_changes(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    fakes.store.objects = {key: data[:-1] + b"?" for key, data in fakes.store.objects.items()}
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "corrupt")
    assert fakes.state == before


async def test_changed_snapshot_names_the_restore_from_a_copy(fakes: RestoreOnFakes) -> None:
    fakes.copies = ("second",)
    fakes.store.objects = {key: data[:-1] + b"?" for key, data in fakes.store.objects.items()}
    result = await fakes.restore()
    assert result.error
    assert result.error.next.startswith(f"quorate restore demo --snapshot {result.snapshot} --store second  # ")


async def test_refused_snapshot_login_undoes_restore_without_leftovers(fakes: RestoreOnFakes) -> None:
    chosen = plan_with_authentication().chosen
    steps = tuple(replace(step, patience_s=fakes.patience_s) for step in chosen.steps)
    fakes.moved = {"rehearsal": chosen.rehearsal, "steps": steps}
    fakes.cluster.wrong["members.log_in"] = "authentication failed"
    before = fakes.state
    result = await fakes.restore()
    assert (result.outcome, [step.id for step in result.steps if step.state == "failed"]) == (
        Outcome.UNDONE,
        ["log-in"],
    )
    assert fakes.state == before
    assert any("systemd-run" in line for line in fakes.machines["a"].ran)
    assert not any("systemd-run" in line for name in "bc" for line in fakes.machines[name].ran)


async def test_failure_after_point_of_no_return_holds_until_retry(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = START_ETCD
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert (hold.number, hold.step, hold.reason[:2]) == (1, "start", "b:")
        with pytest.raises(WorkflowUpdateFailedError):
            await resolve_hold(handle, 2, HoldChoice.RETRY)
        with pytest.raises(WorkflowUpdateFailedError):
            await resolve_hold(handle, 1, HoldChoice.SKIP)
        fakes.machines["b"].breaks = ""
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED
    assert restored(fakes)


async def test_retry_starts_what_a_reboot_has_stopped_and_closes_no_port(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = "systemctl start kube-apiserver.service ||"
    async with fakes.worker():
        handle = await fakes.begin()
        assert (await wait_for_hold(handle)).step == "start-api"
        fakes.machines["b"].breaks = ""
        fakes.machines["c"].units["etcd.service"].state = "inactive"
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED
    assert {(each.units["etcd.service"].state, *each.tables) for each in fakes.machines.values()} == {("active",)}


@pytest.mark.parametrize("can_start", [True, False])
async def test_member_that_stops_after_the_verification_is_started_or_named(fakes: RestoreOnFakes, can_start) -> None:
    machine, fakes.before = fakes.machines["b"], {"b": "failed"}
    machine.units["etcd.service"].state, machine.stalls = "failed", "rm -f /etc/systemd/system/etcd.service.d/00-"
    async with fakes.worker():
        handle = await fakes.begin()
        assert await asyncio.to_thread(machine.frozen.wait, 60)
        machine.units["etcd.service"].state, machine.breaks = "inactive", "" if can_start else "systemctl start"
        machine.thaw.set()
        result = await handle.result()
    assert (result.outcome, machine.claim, machine.tables) == (Outcome.RESTORED, None, set())
    assert (machine.units["etcd.service"].state == "active") == can_start
    assert any("b: etcd.service is inactive" in each for each in result.findings) != can_start


async def test_undo_that_a_node_refuses_is_held(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = "systemctl start etcd.service ||"
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        fakes.machines["c"].claim = ("restore-other", 1, 1)
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        hold = await wait_for_hold(handle, 2)
        assert (hold.is_undoing, hold.reason) == (True, "c belongs to operation restore-other")
        assert hold.notes[0].startswith("the undo began after this: b: `sh -c")
        await resolve_hold(handle, 2, HoldChoice.ABORT)
        assert (await handle.result()).outcome == Outcome.HELD


async def test_hold_survives_worker_restart_and_is_in_workflow_memo(fakes: RestoreOnFakes) -> None:
    fakes.machines["c"].breaks = START_ETCD
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
    memo = (await handle.describe()).raw_description.workflow_execution_info.memo.fields
    assert hold.step.encode() in memo["hold"].data
    fakes.machines["c"].breaks = ""
    async with fakes.worker():
        await resolve_hold(handle, hold.number, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED


async def test_aborted_restore_leaves_data_in_place_and_ends_as_held(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = START_ETCD
    async with fakes.worker():
        handle = await fakes.begin()
        await resolve_hold(handle, (await wait_for_hold(handle)).number, HoldChoice.ABORT)
        result = await handle.result()
    assert result.outcome == Outcome.HELD
    assert fakes.machines["a"].claim is not None
    assert fakes.machines["b"].exists(f"{LIVE}.before-{fakes.operation}")


async def test_restore_of_claimed_nodes_changes_nothing(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    fakes.machines["b"].claim = ("restore-0", 9, 1)
    result = await fakes.restore()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.UNDONE, "busy")
    assert fakes.machines["b"].claim == ("restore-0", 9, 1)
    assert (fakes.machines["a"].claim, fakes.state) == (None, before)


async def test_late_step_attempt_changes_nothing(fakes: RestoreOnFakes, monkeypatch) -> None:
    """Its connection froze before the rename; it thaws when the operation is long over."""
    monkeypatch.setattr(interceptors, "run_attempt", lambda attempt, _limit_s, work: run_attempt(attempt, 5, work))
    machine = fakes.machines["b"]
    machine.stalls = PLACE_DATA
    async with fakes.worker():
        result = await asyncio.wait_for((await fakes.begin()).result(), 180)
        assert result.outcome == Outcome.RESTORED
        after, ran = fakes.state, machine.ran.copy()
        machine.thaw.set()
    assert machine.frozen.is_set()
    assert (machine.ran, fakes.state) == (ran, after)
    trail = next((fakes.root / fakes.operation / "audit").glob("*.jsonl")).read_text()
    assert "Superseded" in trail


async def test_restore_approved_for_other_plan_changes_nothing(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    async with fakes.worker():
        result = await (await fakes.begin(approved="0" * 64)).result()
    assert (result.outcome, result.error and result.error.exit_code) == (Outcome.REFUSED, 5)
    assert fakes.state == before


async def test_second_approval_must_come_from_another_person(fakes: RestoreOnFakes) -> None:
    fakes.people = 2
    async with fakes.worker():
        handle = await fakes.begin()
        digest = (await wait_for_phase(handle, "approval")).digest
        for approval in (GivenApproval("0" * 64, "bob"), GivenApproval(digest, "ann")):
            with pytest.raises(WorkflowUpdateFailedError):
                await approve(handle, approval)
        assert all(machine.claim is None for machine in fakes.machines.values())
        assert await approve(handle, GivenApproval(digest, "bob")) == "approved by bob (not proved)"
        assert (await handle.result()).outcome == Outcome.RESTORED


async def test_approval_holds_if_the_quorum_is_lost_while_it_is_awaited(fakes: RestoreOnFakes) -> None:
    fakes.people = 2
    async with fakes.worker():
        handle = await fakes.begin()
        digest = (await wait_for_phase(handle, "approval")).digest
        fakes.moved = {"steps": omit_key_listing(fakes.plan.chosen.steps)}
        await approve(handle, GivenApproval(digest, "bob"))
        assert (await handle.result()).outcome == Outcome.RESTORED


async def test_cancel_during_approval_changes_nothing(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    async with fakes.worker():
        handle = await fakes.begin(approved="")
        await wait_for_phase(handle, "approval")
        assert "no step had started" in await handle.execute_update(Restore.cancel, "ann")
        result = await handle.result()
    assert (result.outcome, result.decisions) == (Outcome.REFUSED, ("cancelled by ann",))
    assert fakes.state == before


@pytest.mark.parametrize("by", ["ann", "Temporal"])
async def test_cancel_before_point_of_no_return_undoes_restore(fakes: RestoreOnFakes, by: str) -> None:
    before = fakes.state
    fakes.machines["b"].stalls = KEEP_DATA
    async with fakes.worker():
        handle = await fakes.begin()
        await asyncio.to_thread(fakes.machines["b"].frozen.wait, 90)
        await (handle.cancel() if by == "Temporal" else handle.execute_update(Restore.cancel, by))
        fakes.machines["b"].thaw.set()
        result = await handle.result()
    assert (result.outcome, result.decisions) == (Outcome.UNDONE, ("approved by ann", f"cancelled by {by}"))
    assert fakes.state == before


async def test_cancel_after_point_of_no_return_is_refused(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = START_ETCD
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        with pytest.raises(WorkflowUpdateFailedError) as refused:
            await handle.execute_update(Restore.cancel, "ann")
        assert "nothing is undone any more" in str(refused.value.cause)
        await handle.cancel()
        assert await wait_for_hold(handle) == hold
        fakes.machines["b"].breaks = ""
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        result = await handle.result()
    assert result.outcome == Outcome.RESTORED
    assert result.decisions[1:] == ("a cancel by Temporal has no effect", "retry at step start by ann")


async def test_hold_names_data_location_of_every_node(fakes: RestoreOnFakes) -> None:
    fakes.machines["b"].breaks = START_ETCD
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        await resolve_hold(handle, hold.number, HoldChoice.ABORT)
        result = await handle.result()
    kept = f"{LIVE}.before-{fakes.operation}"
    assert result.where == hold.where == (f"a, b, c: the previous data is in {kept}, the restored data in {LIVE}",)


def rolled_back(fakes: RestoreOnFakes, before: object) -> bool:
    """All as before, but for the restored data under the name that it was staged with."""
    staged = f"{LIVE}.quorate-{fakes.operation}-g1"
    kept = [machine.files.pop(f"{staged}/member/snap/db") for machine in fakes.machines.values()]
    for machine in fakes.machines.values():
        machine.directories -= {staged, f"{staged}/member"}
    return all("the backup's bytes" in each for each in kept) and fakes.state == before


@pytest.mark.parametrize("step", ["start", "verify"])
async def test_rollback_restores_old_cluster_and_keeps_restored_data(fakes: RestoreOnFakes, step: str) -> None:
    before, live = fakes.state, fakes.live
    if step == "start":
        fakes.machines["b"].breaks = START_ETCD
    else:
        fakes.cluster.wrong["members.verify"] = "the members differ"
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert (hold.step, ["a firewall rule against clients" in each for each in hold.notes]) == (step, [True])
        assert hold.choices == (HoldChoice.RETRY, HoldChoice.ROLLBACK, HoldChoice.ABORT)
        fakes.machines["b"].breaks = ""
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        result = await handle.result()
    assert (result.outcome, result.decisions[-1]) == (Outcome.UNDONE, f"rollback at step {step} by ann")
    assert result.where == (
        f"a, b, c: the previous data is in {LIVE}, the restored data in {LIVE}.quorate-{fakes.operation}-g1",
    )
    assert (fakes.live, [machine.claim for machine in fakes.machines.values()]) == (live, [None] * 3)
    assert all(machine.tables == set() for machine in fakes.machines.values())
    assert rolled_back(fakes, before)


@pytest.mark.parametrize("is_late", [False, True], ids=["before the rollback", "before the stop"])
async def test_rollback_is_refused_if_a_client_has_written(fakes: RestoreOnFakes, is_late: bool) -> None:
    fakes.cluster.wrong["members.verify"] = "the members differ"
    machine = fakes.machines["b"]
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        machine.tables.clear()
        if is_late:
            machine.stalls = STOP_ETCD
            await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
            await asyncio.to_thread(machine.frozen.wait, 90)
        machine.files[OLD_LOG] = encode_log_with_put(b"/app/a").decode("latin-1")
        machine.thaw.set()
        if not is_late:
            await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        hold = await wait_for_hold(handle, 2)
        assert (hold.choices, hold.is_undoing) == ((HoldChoice.RETRY, HoldChoice.ABORT), False)
        assert ("at least 1 " in hold.reason, ["--from-kept" in each for each in hold.notes]) == (True, [True])
        assert machine.units["etcd.service"].state == ("inactive" if is_late else "active")
        await resolve_hold(handle, 2, HoldChoice.RETRY)
        assert (await wait_for_hold(handle, 3)).choices == hold.choices
        assert machine.tables == {"inet quorate"}
        fakes.cluster.wrong.clear()
        await resolve_hold(handle, 3, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED
    assert (restored(fakes), OLD_LOG in machine.files) == (True, True)


def encode_log_with_put(key: bytes) -> bytes:
    entry = encode_protobuf_field(4, encode_protobuf_field(4, encode_protobuf_field(1, key)))
    record = encode_protobuf_field(1, ENTRY_RECORD) + encode_protobuf_field(3, entry)
    return len(record).to_bytes(8, "little") + record


async def test_rollback_does_not_start_units_that_did_not_run(fakes: RestoreOnFakes) -> None:
    wiped = fakes.machines["c"]
    wiped.directories.discard(LIVE)
    wiped.files.clear()
    wiped.units["etcd.service"].state = "inactive"
    fakes.before["c"] = "inactive"
    before = fakes.state
    fakes.cluster.wrong["members.verify"] = "the members differ"
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        assert (await handle.result()).outcome == Outcome.UNDONE
    assert wiped.units["etcd.service"].state == "inactive"
    assert rolled_back(fakes, before)


@pytest.mark.long
async def test_decision_after_an_upgrade_is_recorded_although_an_earlier_one_was_not(fakes, monkeypatch):
    fakes.cluster.wrong["members.verify"] = DidNotConverge("the members differ")
    with monkeypatch.context() as older_version:
        older_version.setattr("temporalio.workflow.patched", lambda _: False)
        async with fakes.worker():
            handle = await fakes.begin()
            await resolve_hold(handle, (await wait_for_hold(handle)).number, HoldChoice.RETRY)
            await wait_for_hold(handle, 2)
    async with fakes.worker():
        await resolve_hold(handle, 2, HoldChoice.ABORT)
        await handle.result()
    trail = (fakes.root / fakes.operation / "audit/chain.jsonl").read_text()
    assert ("retry by ann" in trail, "abort by ann" in trail) == (False, True)


async def test_failed_rollback_holds_again(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    fakes.cluster.wrong["members.verify"] = "the members differ"
    back = fakes.machines["c"]
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        back.breaks = f".before-{fakes.operation} {LIVE}"
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        hold = await wait_for_hold(handle, 2)
        assert (hold.step, hold.choices) == ("swap", (HoldChoice.RETRY, HoldChoice.ABORT))
        assert "tries the undo" in describe_consequence(HoldChoice.RETRY, hold)
        fenced = ("etcd.service", "kube-apiserver.service")
        assert {each.units[name].state for each in fakes.machines.values() for name in fenced} == {"inactive"}
        back.breaks = ""
        await resolve_hold(handle, 2, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.UNDONE
    assert rolled_back(fakes, before)


async def test_rollback_continues_after_worker_death(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    fakes.cluster.wrong["members.verify"] = "the members differ"
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        fakes.machines["b"].stalls = f".before-{fakes.operation} {LIVE}"
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        await asyncio.to_thread(fakes.machines["b"].frozen.wait, 90)
        fakes.machines["b"].thaw.set()
    async with fakes.worker():
        assert (await handle.result()).outcome == Outcome.UNDONE
    assert rolled_back(fakes, before)


async def test_rollback_is_refused_after_client_admission(fakes: RestoreOnFakes) -> None:
    fakes.cluster.wrong["kubernetes.verify"] = "the scheduler has no lease"
    async with fakes.worker():
        handle = await fakes.begin()
        hold = await wait_for_hold(handle)
        assert (hold.step, hold.choices) == ("verify-api", (HoldChoice.RETRY, HoldChoice.ABORT))
        for choice in (HoldChoice.ROLLBACK, HoldChoice.SKIP):
            with pytest.raises(WorkflowUpdateFailedError) as refused:
                await resolve_hold(handle, 1, choice)
            assert "possible: retry, abort" in str(refused.value.cause)
        assert "lose what was written since" in str(refused.value.cause)
        fakes.cluster.wrong.clear()
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        assert (await handle.result()).outcome == Outcome.RESTORED


async def test_skippable_step_is_skipped_on_request(fakes: RestoreOnFakes) -> None:
    fakes.skippable = "verify-api"
    fakes.cluster.wrong["kubernetes.verify"] = "the scheduler has no lease"
    async with fakes.worker():
        handle = await fakes.begin()
        await wait_for_hold(handle)
        await resolve_hold(handle, 1, HoldChoice.SKIP)
        result = await handle.result()
    assert (result.outcome, result.decisions[-1]) == (Outcome.RESTORED, "skip at step verify-api by ann")
    assert ("verify-api", "skipped") in {(step.id, step.state) for step in result.steps}


@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 12))])
async def test_broken_connections_leave_cluster_restored_or_unchanged(fakes: RestoreOnFakes, seed: int) -> None:
    before, order = fakes.state, random.Random(seed)
    for machine in fakes.machines.values():
        machine.dies_at = order.randrange(30)
    result = await fakes.restore()
    if result.outcome == Outcome.RESTORED:
        assert restored(fakes)
    else:
        assert (result.outcome, fakes.state) == (Outcome.UNDONE, before)


@pytest.mark.parametrize("surveyed_id", ["c0", ""])
async def test_result_says_whether_previous_cluster_id_is_from_snapshot(
    fakes: RestoreOnFakes, surveyed_id: str
) -> None:
    fakes.moved = {"cluster_id": surveyed_id}
    result = await fakes.restore()
    assert (result.previous_cluster_id, result.previous_id_from_snapshot) == (surveyed_id or "c1", not surveyed_id)
