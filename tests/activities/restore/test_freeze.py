"""`quorate freeze` and `quorate thaw`: what is stopped stays stopped, and comes back as it ran."""

from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from activities.cluster.claim_scan import ClaimScan
from quorate.cluster.state import ClusterState
from quorate.common.errors import Busy, NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.engine.gates import list_gate_ids
from quorate.engine.plan import HoldChoice
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.supervised_processes import FreezeNote, format_freeze_note, parse_freeze_note
from quorate.node.supervision.systemd import SystemdUnit
from quorate.restore import freeze, thaw
from quorate.restore.adopt import find_adoption_point
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import get_exit_code, get_runbook
from tests.fakes.machine import FakeHosts
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.restore.restore_on_fakes import resolve_hold, wait_for_hold
from tests.support.state_changes import change_state

RUN = dict.fromkeys("abc", ("active", "active", "inactive"))
STOPPED = dict.fromkeys("abc", ("inactive", "inactive", "inactive"))
POD = "/etc/kubernetes/manifests/etcd.yaml"
FILE = PathState("regular file", "root:root", "644", "1", 1)


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(temporal.client, tmp_path)


@pytest.fixture
def offline(tmp_path: Path) -> OperationsOnFakes:
    """Without a server: only looked at and planned."""
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


class TestFenceNote:
    note = FreezeNote("/var/lib/quorate", "demo", "freeze-2 etcd.service=active")

    def test_freeze_note_replaces_earlier_one(self) -> None:
        assert self.note.write(NodeState(texts={self.note.file: self.note.text}), 0) == ()
        for earlier in ({}, {self.note.file: "freeze-1 etcd.service=inactive"}):
            acts = self.note.write(NodeState(texts=earlier), 0)
            assert [act.argv[0] for act in acts] == ["install"]  # type: ignore[union-attr]

    def test_second_freeze_keeps_unit_states_of_first_note(self) -> None:
        units = (
            SystemdUnit("etcd", "etcd.service", before=FROZEN_STATE),
            SystemdUnit("x", "x.service", before="inactive"),
        )
        said = format_freeze_note("freeze-2", units, {"etcd.service": "activating", "x.service": "active"})
        assert parse_freeze_note(said) == ("freeze-2", {"etcd.service": "activating", "x.service": "inactive"})
        assert parse_freeze_note(format_freeze_note("freeze-2", units, {}))[1]["etcd.service"] == "active"
        assert parse_freeze_note("") == ("", {})


class TestFrozenNodes:
    unit = SystemdUnit("etcd", "etcd.service", (2379,), before=FROZEN_STATE)
    barred = NodeState(
        paths={unit.drop_in: FILE, unit.flag: FILE},
        units={"etcd.service": UnitState("etcd.service", "loaded", drop_ins=(unit.drop_in,), assert_failed=True)},
    )
    parked = NodeState(
        paths={StaticPod("etcd", POD).parked: FILE},
        units={POD: UnitState(POD, "loaded", assert_failed=True)},
    )

    def test_undo_keeps_bar_of_unit_that_was_frozen_before(self) -> None:
        assert self.unit.frozen(self.barred)
        assert self.unit.free(self.barred) == self.unit.unbar(self.barred, 0) == ()
        assert replace(self.unit, before="inactive").unbar(self.barred, 0) != ()

    def test_bar_of_frozen_unit_is_lifted_once_unit_was_started(self) -> None:
        runs = UnitState("etcd.service", "loaded", "active", pid=7, drop_ins=(self.unit.drop_in,))
        started = NodeState(paths={self.unit.drop_in: FILE}, units={"etcd.service": runs})
        assert self.unit.unbar(started, 0) != ()

    def test_stopped_unit_without_bar_is_not_frozen(self) -> None:
        idle = NodeState(units={"etcd.service": UnitState("etcd.service", "loaded")})
        assert not self.unit.frozen(idle)
        assert not self.unit.frozen(replace(self.barred, paths={self.unit.drop_in: FILE}))

    def test_resume_leaves_manifest_that_a_freeze_moved_aside(self) -> None:
        pod = StaticPod("etcd", POD, before=FROZEN_STATE)
        assert pod.frozen(self.parked)
        assert pod.resume(self.parked, 0) == pod.unbar(self.parked, 0) == ()
        for before in ("active", "inactive"):
            assert replace(pod, before=before).resume(self.parked, 0) != ()
        assert not pod.frozen(NodeState(units={POD: UnitState(POD, "loaded", "deactivating", assert_failed=True)}))


class TestFreezePlans:
    def test_freeze_of_healthy_cluster_needs_override(self, offline: OperationsOnFakes) -> None:
        refused = offline.planning.plan(get_runbook("freeze"), offline.request("freeze", overrides=()))
        assert [(gate.id, gate.overridable) for gate in refused.refusals] == [("quorum-healthy", True)]
        allowed = offline.planning.plan(get_runbook("freeze"), offline.request("freeze"))
        assert (allowed.refusals, [gate.id for gate in allowed.overridden]) == ((), ["quorum-healthy"])

    @pytest.mark.parametrize(
        "changes",
        [
            {"manifests": (manifest(revision=1000),)},
            {"etcd": {"a": etcd_status("1"), "b": etcd_status("2"), "c": etcd_status("3", cluster_id="c2")}},
            {"reads": {}},
        ],
    )
    def test_freeze_needs_no_override_for_impostor_mixed_ids_or_lost_quorum(
        self, offline: OperationsOnFakes, changes: dict[str, object]
    ) -> None:
        seen = change_state(offline.seen, **changes)  # type: ignore[arg-type]
        assert freeze.plan_freeze(offline.request("freeze", overrides=()), seen, {}).refusals == ()

    def test_freeze_leaves_out_silent_node_with_override(self, offline: OperationsOnFakes) -> None:
        offline.machines["c"].away = True
        assert [
            gate.id for gate in offline.planning.plan(get_runbook("freeze"), offline.request("freeze")).refusals
        ] == ["node-unreachable"]
        plan = offline.planning.plan(
            get_runbook("freeze"), offline.request("freeze", overrides=list_gate_ids(freeze.FREEZE_GATES))
        )
        assert [share.member for share in plan.chosen.shares] == ["a", "b"]

    def test_freeze_and_thaw_refuse_nodes_claimed_by_other_operation(self, offline: OperationsOnFakes) -> None:
        offline.machines["b"].claim = ("restore-1", 4, 1)
        for kind in ("freeze", "thaw"):
            with pytest.raises(Busy, match="restore-1 has claimed b"):
                offline.planned(kind, offline.request(kind))

    def test_thaw_refuses_cluster_without_frozen_node(self, offline: OperationsOnFakes) -> None:
        with pytest.raises(Refusal, match="no node of demo is frozen"):
            offline.planning.plan(get_runbook("thaw"), offline.request("thaw"))

    def test_freeze_digest_ignores_measured_unit_states(self, offline: OperationsOnFakes) -> None:
        first = offline.planning.plan(get_runbook("freeze"), offline.request("freeze"))
        offline.machines["a"].units["kube-scheduler.service"].state = "failed"
        second = offline.planning.plan(get_runbook("freeze"), offline.request("freeze", operation="freeze-9"))
        assert first.chosen.digest() == second.chosen.digest()
        assert first.chosen.shares[0].note != second.chosen.shares[0].note

    def test_freeze_without_control_plane_has_only_etcd_steps(self, offline: OperationsOnFakes) -> None:
        alone = offline.settings.model_copy(update={"control_plane": (), "kubernetes": None})
        plan = freeze.plan_freeze(offline.request("freeze", settings=alone), offline.seen, {})
        assert [step.key for step in plan.chosen.steps] == ["claim", "note", "bar", "fence", "release"]

    def test_thaw_offers_rollback_after_every_later_step(self, offline: OperationsOnFakes) -> None:
        plan = freeze.build_fence_plan(offline.request("thaw"), offline.seen, "thaw", thaw.THAW_STEPS, ())
        offered = {step.key: plan.list_hold_choices(step) for step in thaw.THAW_STEPS}
        assert offered["claim"] == ()
        assert (
            set(offered["start"])
            == set(offered["release"])
            == {HoldChoice.RETRY, HoldChoice.ROLLBACK, HoldChoice.ABORT}
        )


@pytest.mark.server
class TestFreezeAndThaw:
    async def test_freeze_survives_reboot_and_thaw_restores_unit_states(self, fakes: OperationsOnFakes) -> None:
        before = fakes.state
        async with fakes.worker():
            result = await fakes.run("freeze")
            assert (result.outcome, get_exit_code(result), result.error) == ("frozen", 0, None)
            assert result.findings == ()
            assert fakes.units == STOPPED
            assert [machine.claim for machine in fakes.machines.values()] == [None] * 3
            assert all("/var/lib/quorate/demo/frozen" in machine.files for machine in fakes.machines.values())
            fakes.reboot("b")
            assert fakes.units == STOPPED
            with pytest.raises(Refusal, match="is already frozen"):
                fakes.planning.plan(get_runbook("freeze"), fakes.request("freeze", operation="freeze-9"))
            result = await fakes.run("thaw")
            assert (result.outcome, get_exit_code(result), result.error) == ("thawed", 0, None)
        assert fakes.units == RUN
        assert fakes.state == before
        assert not any("/var/lib/quorate/demo/frozen" in machine.files for machine in fakes.machines.values())

    @pytest.mark.parametrize(
        "breaks", ["install -D -m 0644 /dev/stdin", "systemctl stop kube", "systemctl stop etcd"]
    )
    async def test_failed_freeze_is_undone_on_every_node(self, fakes: OperationsOnFakes, breaks: str) -> None:
        before = fakes.state
        fakes.machines["b"].breaks = breaks
        async with fakes.worker():
            result = await fakes.run("freeze")
        assert (result.outcome, get_exit_code(result)) == (Outcome.UNDONE, 9)
        assert result.error
        assert fakes.state == before

    async def test_undone_restore_leaves_cluster_frozen(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            await fakes.run("freeze")
            frozen = fakes.state
            fakes.machines["c"].breaks = "-g1 /var/lib/etcd/default"  # the swap
            result = await fakes.run("restore")
            assert result.outcome == Outcome.UNDONE, result.error
            assert fakes.units == STOPPED
            assert fakes.state == frozen
            fakes.machines["c"].breaks = ""
            assert (await fakes.run("thaw")).outcome == "thawed"
        assert fakes.units == RUN

    @pytest.mark.long
    async def test_rolled_back_restore_leaves_cluster_frozen(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            await fakes.run("freeze")
            fakes.machines["c"].breaks = "timeout 10 systemctl start etcd"
            handle = await fakes.start("restore")
            hold = await wait_for_hold(handle)
            await resolve_hold(handle, hold.number, HoldChoice.ROLLBACK)
            assert (await handle.result()).outcome == Outcome.UNDONE
            assert fakes.units == STOPPED
            fakes.reboot("a")
            assert fakes.units == STOPPED
            fakes.machines["c"].breaks = ""
            assert (await fakes.run("thaw")).outcome == "thawed"
        assert fakes.units == RUN
        assert set(fakes.live.values()) == {f"the old data of {name}" for name in "abc"}

    async def test_successful_restore_thaws_frozen_cluster(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            await fakes.run("freeze")
            assert (await fakes.run("restore")).outcome == Outcome.RESTORED
        assert fakes.units == dict.fromkeys("abc", ("active",) * 3)
        with pytest.raises(Refusal, match="no node of demo is frozen"):
            fakes.planning.plan(get_runbook("thaw"), fakes.request("thaw", operation="thaw-9"))

    @pytest.mark.long
    async def test_second_freeze_adds_node_that_was_unreachable(self, fakes: OperationsOnFakes) -> None:
        fakes.machines["c"].away = True
        async with fakes.worker():
            first = fakes.request("freeze", overrides=list_gate_ids(freeze.FREEZE_GATES))
            first = replace(first, approved=fakes.planned("freeze", first).chosen.digest())
            assert (await fakes.run("freeze", overrides=first.overrides, approved=first.approved)).outcome == "frozen"
            fakes.machines["c"].away = False
            fakes.operation += "-again"
            fakes.machines["c"].breaks = "systemctl stop etcd"
            assert (await fakes.run("freeze")).outcome == Outcome.UNDONE
            assert fakes.units == {**STOPPED, "c": RUN["c"]}  # the undo of the second is not that of the first
            fakes.machines["c"].breaks = ""
            fakes.operation += "-again"
            assert (await fakes.run("freeze")).outcome == "frozen"
            assert fakes.units == STOPPED
            assert (await fakes.run("thaw")).outcome == "thawed"
        assert fakes.units == RUN

    async def test_failed_thaw_holds_and_rollback_freezes_again(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            await fakes.run("freeze")
            frozen = fakes.state
            fakes.machines["b"].breaks = "systemctl start etcd"
            handle = await fakes.start("thaw")
            hold = await wait_for_hold(handle)
            assert (hold.step, hold.choices) == ("start", (HoldChoice.RETRY, HoldChoice.ROLLBACK, HoldChoice.ABORT))
            fakes.machines["b"].breaks = ""
            await resolve_hold(handle, hold.number, HoldChoice.ROLLBACK)
            assert (await handle.result()).outcome == Outcome.UNDONE
        assert fakes.units == STOPPED
        assert fakes.state == frozen

    async def test_orphaned_freeze_is_adopted_and_completed(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            fakes.machines["b"].stalls = "systemctl stop etcd"
            handle = await fakes.start("freeze")
            while not fakes.machines["b"].frozen.wait(0):
                await handle.query("progress")
            await handle.terminate("everything of ours is gone")
            found = find_adoption_point(ClaimScan(FakeHosts(fakes.machines)).found("demo", fakes.settings), "demo")
            assert (found.plan.chosen.runbook, found.step) == ("freeze", "fence")
            handle = await fakes.start("freeze", adopted=found)
            await wait_for_hold(handle)
            fakes.machines["b"].thaw.set()
            await resolve_hold(handle, 1, HoldChoice.RETRY)
            assert (await handle.result()).outcome == "frozen"
        assert fakes.units == STOPPED


class TestInspect:
    def found(self, offline: OperationsOnFakes, seen: ClusterState) -> dict[str, str]:
        return {
            each.id: str(each.advice)
            for each in collect_findings(DiagnosisContext("demo", offline.settings, seen, BACKUP_TIME))
        }

    def test_inspect_advises_freeze_first_for_impostor_and_mixed_ids(self, offline: OperationsOnFakes) -> None:
        impostor = change_state(offline.seen, manifests=(manifest(revision=1000),))
        assert self.found(offline, impostor)["impostor"] == "quorate freeze demo"
        mixed = replace(
            offline.seen, etcd={"a": etcd_status("1"), "b": etcd_status("2", cluster_id="c2"), "c": NoAnswer("-")}
        )
        assert self.found(offline, mixed)["mixed-ids"] == "quorate freeze demo"

    def test_inspect_advises_replacement_of_member_in_other_cluster(self, offline: OperationsOnFakes) -> None:
        stray = replace(offline.seen, etcd={**offline.seen.etcd, "c": etcd_status("3", cluster_id="c2")})
        assert self.found(offline, stray)["mixed-ids"] == "quorate replace-member demo c"

    def test_inspect_reports_frozen_cluster_and_advises_only_thaw(self, offline: OperationsOnFakes) -> None:
        for name in "abc":
            bar(offline, name)
        first, *others = collect_findings(DiagnosisContext("demo", offline.settings, offline.seen, BACKUP_TIME))
        assert (first.id, str(first.advice)) == ("frozen", "quorate thaw demo")
        assert "a: etcd.service" in first.evidence
        assert {each.id: str(each.advice) for each in others} == {"quorum-lost": "quorate thaw demo"}

    def test_inspect_names_nodes_missing_from_partial_freeze(self, offline: OperationsOnFakes) -> None:
        bar(offline, "b")
        assert "not frozen: a, c" in next(
            each.message
            for each in collect_findings(DiagnosisContext("demo", offline.settings, offline.seen, BACKUP_TIME))
            if each.id == "frozen"
        )


def bar(fakes: OperationsOnFakes, name: str) -> None:
    unit = SystemdUnit("etcd", "etcd.service")
    machine = fakes.machines[name]
    machine.files |= {unit.drop_in: f"AssertPathExists=!{unit.flag}", unit.flag: ""}
    fakes.reboot(name)
