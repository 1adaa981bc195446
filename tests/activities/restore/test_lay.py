"""What a node has lost is laid out of a bundle, and nothing that is there is touched."""

import io
import subprocess
import tarfile
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import zstandard
from temporalio.testing import WorkflowEnvironment

from activities.cluster.claim_scan import ClaimScan
from activities.restore.lost_node_files import START_WAITING_KUBELET, stop_started_units
from quorate.backup.catalogue import Manifest, ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import BadInput, Busy, CommandFailed, Refusal
from quorate.engine.approved_plan import BundleRef
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import HoldChoice, Plan
from quorate.inventory.machines import Component
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.missing_files import (
    MissingFiles,
    build_checksum_command,
    compare_files,
    get_lay_path,
    list_parent_directories,
    parse_checksums,
)
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.systemd import SystemdUnit
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Command
from quorate.restore.adopt import find_adoption_point
from quorate.restore.lay import (
    LAY_STEPS,
    choose_bundle_backup,
    find_missing_files,
    get_requested_member,
    plan_lay,
    select_own_urls,
)
from quorate.runbooks.row import Outcome
from tests.fakes.machine import FakeHosts
from tests.support.backup.manifests import manifest
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.restore.restore_on_fakes import resolve_hold, wait_for_hold
from tests.support.state_changes import build_state

PKI = "/etc/kubernetes/pki"
KEY, CRT, UNIT = f"{PKI}/apiserver.key", f"{PKI}/apiserver.crt", "/etc/systemd/system/kube-apiserver.service"
MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
LACKING = MissingFiles(((KEY, KEY), (CRT, CRT)), (PKI,), "lay-1")


def packed(path: str, text: str = "", mode: int = 0o600) -> PackedFile:
    return PackedFile(path, mode, "root", "root", 0, 0, 0, text.encode() or None)


HELD = {PKI: packed(PKI, mode=0o755), KEY: packed(KEY, "key"), CRT: packed(CRT, "crt", 0o644)}

SUMS = {path: HELD[path].sha256 for path in (KEY, CRT)}


def there(**paths: str) -> NodeState:
    """Paths by the inode that they are."""
    return NodeState(paths={path: seen_as(path, inode) for path, inode in paths.items()})


def seen_as(path: str, inode: str) -> PathState:
    return PathState("regular file", "root:root", "644" if path.startswith(CRT) else "600", "1", 3, inode)


def words(left: RemainingActs[Command]) -> list[str]:
    assert not isinstance(left, Wait)
    return [str(act) for act in left]


class TestBundleRestoreSteps:
    def test_lay_sends_only_missing_files_under_temporary_names(self) -> None:
        seen = there(**{CRT: "1"})
        whole = b"".join(LACKING.tar(LACKING.absent(seen), HELD, seen))
        with tarfile.open(fileobj=io.BytesIO(whole)) as tar:
            found = [(each.name, each.isdir(), each.mode, each.uname) for each in tar]
        assert found == [(PKI[1:], True, 0o755, "root"), (f"{KEY[1:]}.quorate-lay-1", False, 0o600, "root")]

    def test_lay_does_not_send_existing_directory(self) -> None:
        seen = there(**{PKI: "9"})
        whole = b"".join(LACKING.tar(LACKING.absent(seen), HELD, seen))
        with tarfile.open(fileobj=io.BytesIO(whole)) as tar:
            assert not any(each.isdir() for each in tar)

    def test_lay_links_synced_file_without_overwriting(self) -> None:
        seen = there(**{KEY: "1", f"{KEY}.quorate-lay-1": "2", f"{CRT}.quorate-lay-1": "3"})
        synced, link = LACKING.place(seen, 0)  # type: ignore[misc]
        assert str(synced).startswith(f"sync -d {CRT}.quorate-lay-1 ")
        assert (str(link), link.given) == (f"ln -T {CRT}.quorate-lay-1 {CRT}", (f"{CRT}.quorate-lay-1", f"!{CRT}"))

    def test_lay_reloads_systemd_after_restoring_a_unit(self) -> None:
        unit = MissingFiles(((UNIT, UNIT),), (), "lay-1")
        assert words(unit.place(there(**{f"{UNIT}.quorate-lay-1": "1"}), 0))[-1] == "systemctl daemon-reload"

    def test_lay_has_nothing_to_do_when_all_files_are_linked(self) -> None:
        names = {KEY: "1", f"{KEY}.quorate-lay-1": "1", CRT: "2", f"{CRT}.quorate-lay-1": "2"}
        assert LACKING.absent(there(**names)) == ()
        assert LACKING.place(there(**names), 0) == ()

    def test_lay_removes_temporary_names_and_keeps_files(self) -> None:
        seen = there(**{KEY: "1", f"{KEY}.quorate-lay-1": "1", CRT: "2"})
        assert words(LACKING.settle(seen, 0)) == [f"rm -f {KEY}.quorate-lay-1"]
        assert LACKING.settle(there(**{KEY: "1", CRT: "2"}), 0) == ()


@pytest.mark.parametrize(("state", "started"), [("activating", True), ("inactive", False), ("active", False)])
def test_lay_restarts_kubelet_that_waits_for_next_try(tmp_path: Path, state: str, started: bool) -> None:
    """By a real shell; one that somebody has stopped stays so."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f'#!/bin/sh\necho "$*" >>{tmp_path}/asked\n[ "$1" != is-active ] || echo {state}\n')
    systemctl.chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    assert subprocess.run(START_WAITING_KUBELET.argv, env=environment, check=False).returncode == 0
    assert ("start kubelet.service" in (tmp_path / "asked").read_text()) is started


class TestUndo:
    def test_undo_of_lay_removes_only_files_that_it_linked(self) -> None:
        seen = there(**{PKI: "9", KEY: "1", f"{KEY}.quorate-lay-1": "1", CRT: "2", f"{CRT}.quorate-lay-1": "3"})
        assert words(LACKING.take_back(seen, 0)) == [
            f"rm -f {KEY}",
            f"rm -f {KEY}.quorate-lay-1 {CRT}.quorate-lay-1",
            f"rmdir --ignore-fail-on-non-empty {PKI}",
        ]

    def test_undo_of_lay_stops_started_pod_and_removes_manifest(self) -> None:
        pod, unit = StaticPod("kube-apiserver", MANIFEST, before="inactive"), SystemdUnit("etcd", "etcd.service")
        fenced, second = pod.parked, f"{pod.parked}.quorate-lay-1"
        wanted = MissingFiles(((fenced, MANIFEST),), (), "lay-1")
        up = UnitState(MANIFEST, "loaded", "active", "running", 7)
        runs = replace(there(**{MANIFEST: "1", second: "1"}), units={MANIFEST: up})
        moved, *_ = words(stop_started_units(wanted, (unit, pod), runs, 0))
        assert moved.startswith(f"mv -T {MANIFEST} {fenced}")
        gone = replace(there(**{fenced: "1", second: "1"}), units={MANIFEST: replace(up, state="inactive", pid=0)})
        assert stop_started_units(wanted, (unit, pod), gone, 0) == ()
        assert words(wanted.take_back(gone, 0)) == [f"rm -f {fenced}", f"rm -f {second}"]

    def test_undo_of_lay_does_not_stop_units_that_ran_before(self) -> None:
        unit = SystemdUnit("kube-apiserver", "kube-apiserver.service", before="failed")
        seen = NodeState(units={unit.unit: UnitState(unit.unit, "loaded", "active", "running", 7)})
        assert stop_started_units(LACKING, (replace(unit, before="active"),), seen, 0) == ()
        assert "systemctl stop kube-apiserver.service" in words(stop_started_units(LACKING, (unit,), seen, 0))[0]

    def test_undo_of_lay_keeps_files_of_others(self) -> None:
        assert LACKING.take_back(there(**{KEY: "1", CRT: "2"}), 0) == ()


class TestBundleFileCheck:
    def test_lay_check_passes_for_files_equal_to_bundle(self) -> None:
        LACKING.check(HELD, there(**{KEY: "1", CRT: "2"}), SUMS)

    @pytest.mark.parametrize(
        ("seen", "found", "message"),
        [
            (there(**{CRT: "2"}), SUMS, f"{KEY}: missing"),
            (there(**{KEY: "1", CRT: "2"}), {**SUMS, CRT: "0"}, f"{CRT}: other content"),
            (
                NodeState(paths={KEY: replace(seen_as(KEY, "1"), mode="644"), CRT: seen_as(CRT, "2")}),
                SUMS,
                f"{KEY}: root:root 644, in the bundle root:root 600",
            ),
        ],
    )
    def test_lay_check_names_differing_file_and_difference(
        self, seen: NodeState, found: dict[str, str], message: str
    ) -> None:
        with pytest.raises(CommandFailed, match="differ from the bundle") as raised:
            LACKING.check(HELD, seen, found)
        assert message in str(raised.value)

    def test_lay_check_names_changed_existing_file_without_content(self) -> None:
        wanted = MissingFiles(((KEY, KEY),), (), "lay-1")
        assert wanted.others(HELD) == (CRT,)
        assert CRT in wanted.look(wanted.others(HELD)).paths
        seen = there(**{KEY: "1", CRT: "2"})
        assert compare_files((CRT,), HELD, seen, SUMS) == ""
        assert compare_files((CRT,), HELD, seen, {**SUMS, CRT: "0"}) == f"{CRT}: other content"
        link = PathState("symbolic link", "root:root", "777", "1", 3, "2")
        assert compare_files((CRT,), HELD, NodeState(paths={CRT: link}), {CRT: "0"}) == ""

    def test_checksums_are_read_from_sha256sum_output(self) -> None:
        assert str(build_checksum_command((KEY, CRT))) == f"sha256sum -- {KEY} {CRT}"
        assert parse_checksums(f"ab  {KEY}\ncd  {CRT}\n") == {KEY: "ab", CRT: "cd"}


def holding(*files: str, node: str = "a", **changes: Any) -> Manifest:
    whole = manifest()
    bundle = ManifestBundle(
        key=f"{whole.directory}/bundle.tar.zst",
        size_bytes=1,
        sha256="0" * 64,
        stored_bytes=1,
        stored_sha256="1" * 64,
        files=dict.fromkeys(files, (node,)),
    )
    return whole.model_copy(update={"bundle": bundle, **changes})


@pytest.fixture
def offline(tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


def asked(offline: OperationsOnFakes, **changes: Any) -> OperationRequest:
    return offline.request("lay", **{"member": "a", "overrides": (), **changes})


def planned(offline: OperationsOnFakes, paths: Iterable[str] = (), **changes: Any) -> Plan:
    return plan_lay(asked(offline, **changes), offline.seen, holding(KEY, CRT), there(**dict.fromkeys(paths, "1")))


class TestBundleRestorePlan:
    def test_lay_plan_covers_only_requested_node(self, offline: OperationsOnFakes) -> None:
        whole = planned(offline, (CRT, PKI, "/etc", "/etc/kubernetes"))
        (share,) = whole.chosen.shares
        assert (share.member, share.lays, share.makes) == ("a", ((KEY, KEY),), ())
        assert whole.chosen.bundle == BundleRef(f"{manifest().directory}/bundle.tar.zst", "0" * 64, "1" * 64)
        assert whole.chosen.snapshot.id == manifest().id
        assert whole.chosen.steps == LAY_STEPS

    def test_lay_plan_includes_missing_directories(self, offline: OperationsOnFakes) -> None:
        (share,) = planned(offline, ("/etc",)).chosen.shares
        assert share.makes == ("/etc/kubernetes", PKI)

    def test_lay_digest_covers_files_and_bundle(self, offline: OperationsOnFakes) -> None:
        digests = {planned(offline).chosen.digest(), planned(offline, (CRT,)).chosen.digest()}
        other = replace(planned(offline).chosen, bundle=BundleRef("other", "2" * 64, "3" * 64))
        assert len({*digests, other.digest()}) == 3

    def test_lay_plan_without_control_plane_starts_nothing(self, offline: OperationsOnFakes) -> None:
        settings = offline.settings.model_copy(update={"control_plane": (), "kubernetes": None})
        whole = planned(offline, settings=settings)
        assert [step.key for step in whole.chosen.steps] == ["claim", "lay", "settle", "release"]

    def test_lay_restores_manifest_outside_kubelet_directory(self, offline: OperationsOnFakes) -> None:
        api = Component(role="kube-apiserver", manifest=MANIFEST)
        request = asked(offline, settings=offline.settings.model_copy(update={"control_plane": (api,)}))
        fenced = "/etc/kubernetes/kube-apiserver.yaml.quorate-fenced"
        assert find_missing_files(request, holding(MANIFEST), NodeState())[0] == ((fenced, MANIFEST),)
        assert find_missing_files(request, holding(MANIFEST), there(**{fenced: "1"}))[0] == ()
        assert find_missing_files(request, holding(MANIFEST), there(**{MANIFEST: "1"}))[0] == ()
        assert get_lay_path(KEY, (MANIFEST,)) == KEY

    def test_lay_ignores_files_that_backups_exclude(self, offline: OperationsOnFakes) -> None:
        strange = holding("/etc/../root/.ssh/authorized_keys", "/run/x", "relative", KEY)
        assert find_missing_files(asked(offline), strange, NodeState())[0] == ((KEY, KEY),)

    def test_lay_refuses_node_without_missing_files(self, offline: OperationsOnFakes) -> None:
        with pytest.raises(Refusal, match="a has all files that demo/.* contains for it; nothing was changed"):
            planned(offline, (KEY, CRT))

    def test_lay_refuses_frozen_node(self, offline: OperationsOnFakes) -> None:
        etcd = offline.machines["a"].units["etcd.service"]
        drop_in, flag = (
            "/etc/systemd/system/etcd.service.d/00-quorate-fence.conf",
            "/var/lib/quorate/fence/etcd.service",
        )
        offline.machines["a"].files |= {drop_in: f"AssertPathExists=!{flag}", flag: ""}
        etcd.state, etcd.loaded = "inactive", (drop_in,)
        with pytest.raises(Refusal, match="a is frozen") as raised:
            planned(offline)
        assert raised.value.next == "quorate thaw demo"

    def test_lay_refuses_node_claimed_by_other_operation(self, offline: OperationsOnFakes) -> None:
        offline.machines["a"].claim = ("restore-9", 1, 1)
        with pytest.raises(Busy, match="restore-9 has claimed a"):
            planned(offline)

    def test_lay_refuses_silent_node(self, offline: OperationsOnFakes) -> None:
        offline.machines["a"].away = True
        with pytest.raises(Refusal, match="a cannot be inspected: does not answer"):
            planned(offline)

    def test_lay_of_unknown_member_lists_known_members(self, offline: OperationsOnFakes) -> None:
        with pytest.raises(BadInput, match="demo has no member 'z'; members: a, b, c"):
            get_requested_member(asked(offline, member="z"))

    def test_lay_waits_only_for_api_server_of_node(self, offline: OperationsOnFakes) -> None:
        (member, *_) = offline.settings.members
        both = ("https://127.0.0.1:6443", "https://127.0.0.2:6443")
        assert tuple(select_own_urls(both, member)) == both[:1]
        assert tuple(select_own_urls(both[1:], member)) == both[1:]


class TestBundleSource:
    def seen(self, *manifests: Manifest, **changes: Any) -> ClusterState:
        return build_state({}, {}, manifests=manifests, **changes)

    def test_lay_uses_newest_backup_with_bundle_of_node(self, offline: OperationsOnFakes) -> None:
        mine, other = holding(KEY), holding(KEY, node="b", id="demo/20261122T104500Z-42")
        assert choose_bundle_backup(asked(offline), self.seen(mine, other, manifest())) == mine

    @pytest.mark.parametrize("snapshot", ["latest", "demo/20261121T104500Z-41"])
    def test_lay_without_bundle_advises_a_backup(self, offline: OperationsOnFakes, snapshot: str) -> None:
        with pytest.raises(Refusal, match="bundle") as raised:
            choose_bundle_backup(asked(offline, snapshot=snapshot), self.seen(holding(KEY, node="b")))
        assert raised.value.next == "quorate backup demo"

    def test_lay_refuses_unsigned_backup(self, offline: OperationsOnFakes) -> None:
        mine = holding(KEY)
        with pytest.raises(Refusal, match="nobody signed it; nothing was changed"):
            choose_bundle_backup(
                asked(offline, snapshot=mine.id), self.seen(mine, untrusted={mine.id: "nobody signed it"})
            )

    def test_lay_names_unreadable_store(self, offline: OperationsOnFakes) -> None:
        with pytest.raises(Refusal, match="the store cannot be read: no route"):
            choose_bundle_backup(asked(offline), self.seen(store_error="no route"))


def test_parent_directories_are_listed_from_outermost() -> None:
    assert list_parent_directories((KEY, UNIT)) == (
        "/etc",
        "/etc/kubernetes",
        PKI,
        "/etc/systemd",
        "/etc/systemd/system",
    )


@pytest.mark.server
class TestWorkflow:
    LOST = (f"{PKI}/ca.crt", f"{PKI}/sa.key")

    @pytest.fixture
    def fakes(self, temporal: WorkflowEnvironment, tmp_path: Path) -> OperationsOnFakes:
        other_fakes = OperationsOnFakes(temporal.client, tmp_path)
        other_fakes.machines["a"].units["kube-apiserver.service"].state = "inactive"
        return other_fakes

    def files(self, fakes: OperationsOnFakes) -> dict[str, str]:
        return {path: text for path, text in fakes.machines["a"].files.items() if path.startswith("/etc/kubernetes")}

    async def test_lay_restores_missing_files_and_starts_control_plane(self, fakes: OperationsOnFakes) -> None:
        fakes.machines["a"].files[self.LOST[0]] = "mine"
        others = {name: fakes.machines[name].ran.copy() for name in "bc"}
        async with fakes.worker():
            result = await fakes.run("lay")
        assert (result.outcome, result.member, result.snapshot) == ("laid", "a", manifest().id)
        assert self.files(fakes) == {self.LOST[0]: "mine", self.LOST[1]: "a key"}
        assert fakes.units["a"] == ("active", "active", "active")
        assert {name: fakes.machines[name].ran for name in "bc"} == others
        assert fakes.machines["a"].claim is None

    @pytest.mark.parametrize("breaks", ["tar", f"ln -T {PKI}/sa.key"])
    async def test_failed_lay_removes_restored_files(self, fakes: OperationsOnFakes, breaks: str) -> None:
        before = self.files(fakes)
        fakes.machines["a"].breaks = breaks
        async with fakes.worker():
            result = await fakes.run("lay")
        assert (result.outcome, self.files(fakes)) == (Outcome.UNDONE, before)
        assert fakes.machines["a"].claim is None
        assert fakes.units["a"] == ("active", "inactive", "inactive")

    async def test_lay_refuses_changed_bundle(self, fakes: OperationsOnFakes) -> None:
        fakes.store.objects[f"{manifest().directory}/bundle.tar.zst"] = zstandard.compress(b"another")
        async with fakes.worker():
            result = await fakes.run("lay")
        assert (result.outcome, self.files(fakes)) == (Outcome.UNDONE, {})
        assert result.error
        assert (result.error.kind, "was changed: it has sha256" in result.error.message) == ("corrupt", True)

    @pytest.mark.parametrize(
        ("choice", "outcome", "left"), [(HoldChoice.ROLLBACK, Outcome.UNDONE, 0), (HoldChoice.ABORT, Outcome.HELD, 4)]
    )
    async def test_lay_holds_when_control_plane_does_not_start(
        self, fakes: OperationsOnFakes, choice: HoldChoice, outcome: Outcome, left: int
    ) -> None:
        fakes.machines["a"].breaks = "systemctl start"
        async with fakes.worker():
            handle = await fakes.start("lay")
            hold = await wait_for_hold(handle)
            assert (hold.step, len(self.files(fakes))) == ("start-api", 4)
            await resolve_hold(handle, hold.number, choice)
            assert (await handle.result()).outcome == outcome
        assert len(self.files(fakes)) == left

    async def test_aborted_lay_is_adopted_and_completed(self, fakes: OperationsOnFakes) -> None:
        fakes.machines["a"].breaks = "systemctl start"
        async with fakes.worker():
            handle = await fakes.start("lay")
            await resolve_hold(handle, (await wait_for_hold(handle)).number, HoldChoice.ABORT)
            assert (await handle.result()).outcome == Outcome.HELD
            found = find_adoption_point(ClaimScan(FakeHosts(fakes.machines)).found("demo", fakes.settings), "demo")
            assert (found.plan.chosen.runbook, found.step) == ("lay", "start-api")
            fakes.machines["a"].breaks = ""
            handle = await fakes.start("lay", adopted=found, member="")
            await resolve_hold(handle, (await wait_for_hold(handle)).number, HoldChoice.RETRY)
            result = await handle.result()
        assert (result.outcome, result.member) == ("laid", "a")
        assert len(self.files(fakes)) == 2

    @pytest.mark.long
    async def test_lay_completes_after_worker_death_at_any_command(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            await fakes.run("lay")
        acts = len(fakes.machines["a"].ran)
        assert acts > 8
        for at in range(acts):
            other_fakes = OperationsOnFakes(fakes.client, fakes.root / str(at))
            other_fakes.machines["a"].dies_at = at
            async with other_fakes.worker():
                assert (await other_fakes.run("lay")).outcome == "laid", at
            assert self.files(other_fakes) == self.files(fakes)
