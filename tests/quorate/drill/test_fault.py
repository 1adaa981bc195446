"""A fault lays its own removal first, and is lifted whatever it was half way."""

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import Refusal
from quorate.drill.faults import (
    DRILL_TABLE,
    REPLACED_FILE_NOTE,
    HiddenFiles,
    NetworkCut,
    StoppedProcess,
    WipedMember,
    format_manual_removal,
)
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command, Node, format_root_ssh
from quorate.remote.guard import format_claim_test
from quorate.remote.mounts import FSTAB
from tests.support.cluster.demo_cluster import SSH

ETCD = SystemdUnit("etcd", "etcd.service", (2379,))
CLAIM = "/var/lib/quorate/demo/claim"
IS_CLAIMED = format_claim_test(CLAIM)
STOP = StoppedProcess(ETCD, "quorate-drill-1-1", 75.0, CLAIM)
CUT = NetworkCut((2380,), "quorate-drill-1-1", 75.0)
NODE = Node("a", "10.0.0.1", SSH, "/var/lib/quorate", "drill")
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
POD = StaticPod("etcd", MANIFEST, (2379,))
CLEAR_TIMER = str(Command(("sh", "-c", STOP.back.removal)))


def seen(*paths: str, etcd: str = "active", timer: bool = False, cut: bool = False) -> NodeState:
    pid = 7 if etcd == "active" else 0
    units = {ETCD.unit: UnitState(ETCD.unit, "loaded", etcd, pid=pid)}
    if timer:
        units[STOP.back.unit] = UnitState(STOP.back.unit, "loaded", "active", "waiting")
    return NodeState(
        units=units,
        listening=frozenset({2379} if etcd == "active" else ()),
        tables=frozenset({DRILL_TABLE} if cut else ()),
        paths={path: PathState("regular file", "root:root", "600", "1", 1) for path in paths},
        texts={CLAIM: "restore-1 1 1"} if CLAIM in paths else {},
    )


def words(left: RemainingActs[Command]) -> list[str]:
    assert not isinstance(left, Wait)
    return [str(act) for act in left]


class TestLaying:
    def test_fault_first_starts_a_removal_timer_that_survives_a_reboot(self) -> None:
        for fault in (STOP, CUT):
            script, _, timer, _, end, _, link, start = fault.lay(seen(), 0)  # type: ignore[misc]
            assert script.stdin.splitlines() == [fault.script, fault.back.removal]
            assert "OnActiveSec=75\n" in timer.stdin
            assert end.argv[-2:] == (timer.argv[-1], "75")
            assert link.argv[-1] == "/etc/systemd/system/timers.target.wants/quorate-drill-1-1.timer"
            assert str(start) == "systemctl start quorate-drill-1-1.timer"

    def test_fault_is_applied_once_timer_runs(self) -> None:
        assert words(STOP.lay(seen(timer=True), 0)) == ["systemctl stop etcd.service"]
        (act,) = CUT.lay(seen(timer=True), 0)  # type: ignore[misc]
        assert act.argv == (NFT_PATH, "-f", "-")

    def test_kill_fault_also_prevents_restart(self) -> None:
        killed = words(replace(STOP, how="kill").lay(seen(timer=True), 0))
        assert killed == ["systemctl kill --signal=SIGKILL etcd.service", "systemctl stop etcd.service"]

    def test_applied_fault_has_no_command_left(self) -> None:
        assert STOP.lay(seen(etcd="inactive", timer=True), 0) == ()
        assert CUT.lay(seen(timer=True, cut=True), 0) == ()

    def test_network_fault_blocks_peer_port_except_on_loopback(self) -> None:
        for line in ('iifname != "lo" tcp dport', 'iifname != "lo" tcp sport', 'oifname != "lo" tcp dport'):
            assert f"{line} {{ 2380 }} drop\n" in CUT.rules

    def test_stop_fault_moves_manifest_of_static_pod(self) -> None:
        pod = replace(STOP, process=POD)
        there = replace(seen(MANIFEST, timer=True), units={**seen(timer=True).units, MANIFEST: UnitState(MANIFEST)})
        assert words(pod.lay(there, 0))[0] == f"mv -T {MANIFEST} {POD.parked}"
        assert pod.script.startswith(
            f"{IS_CLAIMED} || {{ [ -e {MANIFEST} ] || {{ mv -T {POD.parked} {MANIFEST} && sync "
        )


class TestWiping:
    LIVE = "/var/lib/etcd/default"
    WIPE = WipedMember(replace(STOP, how="kill"), LIVE, "drill-1")

    def test_wipe_fault_kills_etcd_and_bars_an_empty_start_before_it_hides_the_data(self) -> None:
        assert words(self.WIPE.lay(seen(self.LIVE), 0))[-1] == "systemctl start quorate-drill-1-1.timer"
        assert (
            words(self.WIPE.lay(seen(self.LIVE, timer=True), 0))[0] == "systemctl kill --signal=SIGKILL etcd.service"
        )
        bar, reload, _ = self.WIPE.lay(seen(self.LIVE, etcd="failed", timer=True), 0)  # type: ignore[misc]
        assert bar.argv[-1] == "/etc/systemd/system/etcd.service.d/03-quorate-wiped.conf"
        assert bar.stdin == f"[Unit]\nAssertDirectoryNotEmpty={self.LIVE}\n"
        assert str(reload) == "systemctl daemon-reload"
        assert self.WIPE.lay(seen(self.WIPE.aside, etcd="failed", timer=True), 0) == ()

    def test_removed_wipe_fault_starts_the_member_and_then_removes_its_bar(self) -> None:
        (bar,) = self.WIPE.drop_ins
        assert "systemctl start etcd.service" in words(self.WIPE.lift(seen(self.LIVE, bar, etcd="failed"), 0))[-1]
        assert words(self.WIPE.lift(seen(self.LIVE, bar, timer=True), 0)) == [CLEAR_TIMER]
        assert words(self.WIPE.lift(seen(self.LIVE, bar), 0))[0] == f"rm -f {bar}"
        assert self.WIPE.lift(seen(self.LIVE), 0) == ()

    def test_wipe_fault_is_not_removed_on_claimed_node(self) -> None:
        with pytest.raises(Refusal, match="drill-1 stays until it has ended"):
            self.WIPE.lift(seen(self.LIVE, self.WIPE.aside, CLAIM), 0)

    def test_removed_wipe_fault_starts_no_member_whose_disk_is_missing(self) -> None:
        with pytest.raises(Refusal, match="is their disk mounted"):
            self.WIPE.lift(seen(etcd="failed"), 0)


class TestHiddenData:
    """The commands themselves, on files. An earlier restore has kept data beside the live directory."""

    @pytest.fixture
    def wipe(self, tmp_path: Path) -> WipedMember:
        pod = replace(POD, manifest=f"{tmp_path}/manifests/etcd.yaml")
        wipe = WipedMember(replace(STOP, process=pod, claim=f"{tmp_path}/claim"), f"{tmp_path}/data", "drill-1")
        for name in ("data", "data.before-restore-0", "manifests"):
            (tmp_path / name).mkdir()
        Path(wipe.live, "db").write_text("real")
        Path(pod.parked).touch()
        (hide,) = wipe.lay(seen(wipe.live, etcd="failed", timer=True), 0)  # type: ignore[misc]
        subprocess.run(hide.argv, check=True)
        return wipe

    def lift(self, wipe: WipedMember) -> None:
        while Path(wipe.aside).exists():
            paths = filter(os.path.exists, wipe.look().paths)
            for act in wipe.lift(seen(*paths), 0):  # type: ignore[union-attr]
                subprocess.run(act.argv, check=True)

    def fill(self, wipe: WipedMember, text: str) -> None:
        Path(wipe.live).mkdir()
        Path(wipe.live, "db").write_text(text)

    @pytest.mark.parametrize("has_empty_directory", [False, True])
    def test_hidden_data_is_put_back(self, wipe: WipedMember, has_empty_directory: bool) -> None:
        if has_empty_directory:
            Path(wipe.live).mkdir()
        self.lift(wipe)
        assert Path(wipe.live, "db").read_text() == "real"

    def test_hidden_data_is_removed_if_an_operation_has_replaced_it(self, wipe: WipedMember) -> None:
        self.fill(wipe, "restored")
        Path(f"{wipe.live}.before-restore-1").touch()
        self.lift(wipe)
        assert Path(wipe.live, "db").read_text() == "restored"

    def test_hidden_data_stays_if_no_operation_has_made_the_live_data(self, wipe: WipedMember) -> None:
        self.fill(wipe, "of an etcd that started empty")
        with pytest.raises(Refusal, match="data stays in"):
            self.lift(wipe)
        assert Path(wipe.aside, "db").read_text() == "real"

    @pytest.mark.parametrize("obstacle", ["", "claim", "other data", "missing mount"])
    def test_timer_starts_the_member_only_on_its_own_data(self, wipe: WipedMember, tmp_path: Path, obstacle: str):
        if obstacle == "claim":
            Path(wipe.stopped.claim).write_text("restore-1 1 1\n")
        elif obstacle == "other data":
            self.fill(wipe, "of an etcd that started empty")
        (tmp_path / "fstab").write_text(f"/dev/sdb {tmp_path} ext4 nofail" * (obstacle == "missing mount"))
        script = wipe.back.script.replace(FSTAB, f"{tmp_path}/fstab")
        subprocess.run(["sh", "-c", f"systemctl() {{ :; }}; {script}"], capture_output=True, check=False)
        assert Path(wipe.aside if obstacle else wipe.live, "db").read_text() == "real"
        assert (tmp_path / "manifests/etcd.yaml").exists() == (not obstacle)


class TestHiding:
    KEY, CRT = "/etc/kubernetes/pki/apiserver.key", "/etc/kubernetes/pki/apiserver.crt"
    HIDE = HiddenFiles(replace(STOP, how="kill"), (KEY, CRT), "drill-1")

    def test_hide_fault_stops_process_before_renaming_files(self) -> None:
        assert words(self.HIDE.lay(seen(self.KEY, self.CRT), 0))[-1].endswith(".timer")
        assert words(self.HIDE.lay(seen(self.KEY, self.CRT, timer=True), 0))[0].startswith("systemctl kill ")
        first = self.HIDE.lay(seen(self.HIDE.aside(self.KEY), self.CRT, etcd="failed", timer=True), 0)
        assert words(first) == [f"mv -T {self.CRT} {self.CRT}.quorate-drill-1"]
        assert self.HIDE.lay(seen(*self.HIDE.asides, etcd="failed", timer=True), 0) == ()

    def test_removed_hide_fault_puts_files_back_before_start(self) -> None:
        hidden = seen(*self.HIDE.asides, etcd="failed", timer=True)
        assert self.HIDE.lift(hidden, 0) == (self.HIDE.compare,)
        back = seen(self.KEY, self.CRT, etcd="inactive", timer=True)
        assert "systemctl start etcd.service" in words(self.HIDE.lift(back, 0))[0]
        assert words(self.HIDE.lift(seen(self.KEY, timer=True), 0)) == [CLEAR_TIMER]
        assert self.HIDE.lift(seen(self.KEY, self.CRT), 0) == ()

    def test_hide_fault_is_not_removed_on_claimed_node(self) -> None:
        with pytest.raises(Refusal, match=r"\*\.quorate-drill-1 until it has ended"):
            self.HIDE.lift(seen(*self.HIDE.asides, CLAIM), 0)

    def test_hide_fault_timer_puts_files_back_on_unclaimed_node(self) -> None:
        assert self.HIDE.script.startswith(f"{IS_CLAIMED} || {{ same() {{ ")
        assert f"for f in {self.KEY} {self.CRT}; do " in self.HIDE.script
        assert self.HIDE.script.endswith(f"; {IS_CLAIMED} || {{ systemctl start etcd.service; }}")

    def test_removed_hide_fault_restores_original_files(self, tmp_path: Path) -> None:
        """The script itself, on files: laid again the same, laid again another, not laid, put back before."""
        same, other, gone, back = (str(tmp_path / name) for name in ("same", "an other", "gone", "back"))
        hide = HiddenFiles(STOP, (same, other, gone, back), "drill-1")
        for path in (same, other, gone):
            Path(hide.aside(path)).write_text("as it was")
        for path, text in ((same, "as it was"), (other, "an older one"), (back, "as it was")):
            Path(path).write_text(text)
        laid = Path(same).stat().st_ino
        for said in (f"{REPLACED_FILE_NOTE}{other}\n", ""):
            done = subprocess.run(hide.compare.argv, capture_output=True, text=True, check=True)
            assert {Path(path).read_text() for path in hide.files} == {"as it was"}
            assert not any(Path(path).exists() for path in hide.asides)
            assert Path(same).stat().st_ino == laid
            assert Path(f"{hide.aside(other)}_other").read_text() == "an older one"
            assert done.stdout == said

    def test_removed_hide_fault_restores_symbolic_link(self, tmp_path: Path) -> None:
        path = tmp_path / "key"
        hide = HiddenFiles(STOP, (str(path),), "drill-1")
        (tmp_path / "elsewhere").write_text("key")
        Path(hide.aside(str(path))).symlink_to("elsewhere")
        path.write_text("key")
        path.chmod((tmp_path / "elsewhere").stat().st_mode & 0o777)
        assert subprocess.run(hide.compare.argv, capture_output=True, text=True, check=True).stdout == ""
        assert path.is_symlink()

    def test_hide_fault_reports_file_with_different_mode(self, tmp_path: Path) -> None:
        path = tmp_path / "key"
        hide = HiddenFiles(STOP, (str(path),), "drill-1")
        for each, mode in ((path, 0o644), (Path(hide.aside(str(path))), 0o600)):
            each.write_text("key")
            each.chmod(mode)
        assert (
            REPLACED_FILE_NOTE in subprocess.run(hide.compare.argv, capture_output=True, text=True, check=True).stdout
        )
        assert path.stat().st_mode & 0o777 == 0o600


class TestLifting:
    def test_fault_removal_repairs_before_stopping_timer(self) -> None:
        assert "systemctl start etcd.service" in words(STOP.lift(seen(etcd="inactive", timer=True), 0))[0]
        assert words(STOP.lift(seen(timer=True), 0)) == [CLEAR_TIMER]
        assert STOP.lift(seen(), 0) == ()

    def test_fault_removal_removes_the_files_of_a_timer_that_a_boot_has_not_started_yet(self) -> None:
        assert words(CUT.lift(seen(*CUT.back.files), 0)) == [CLEAR_TIMER]

    def test_network_fault_removal_deletes_table_and_timer(self) -> None:
        assert words(CUT.lift(seen(timer=True, cut=True), 0)) == [
            f"{NFT_PATH} delete table inet quorate_drill",
            CLEAR_TIMER,
        ]
        assert CUT.lift(seen(), 0) == ()

    def test_fault_removal_starts_the_process_despite_a_damaged_claim(self) -> None:
        damaged = replace(seen(CLAIM, etcd="inactive"), texts={CLAIM: ""})
        assert STOP.lift(damaged, 0) == STOP.lift(seen(etcd="inactive"), 0) != ()

    def test_fault_removal_starts_nothing_on_claimed_node(self) -> None:
        assert STOP.lift(seen(CLAIM, etcd="inactive"), 0) == ()
        assert STOP.script == f"{IS_CLAIMED} || {{ systemctl start etcd.service; }}"

    def test_manual_fault_removal_command_is_complete(self) -> None:
        text = format_manual_removal(NODE, CUT.script, CUT.back)
        assert text.startswith(f"{format_root_ssh(NODE)} sh -c ")
        assert "nft delete table inet quorate_drill; systemctl stop quorate-drill-1-1.timer" in text
        assert "rm -f /var/lib/quorate/drill/claim" in text
