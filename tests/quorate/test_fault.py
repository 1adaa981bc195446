"""A fault lays its own removal first, and is lifted whatever it was half way."""

import shlex
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.converge import RemainingActs, Wait
from quorate.errors import Refusal
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command, Node, format_root_ssh
from quorate.scenario.fault import (
    DRILL_TABLE,
    REPLACED_FILE_NOTE,
    HiddenFiles,
    NetworkCut,
    StoppedProcess,
    WipedMember,
    format_manual_removal,
)
from tests.support.demo_cluster import SSH

ETCD = SystemdUnit("etcd", "etcd.service", (2379,))
CLAIM = "/var/lib/quorate/demo/claim"
STOP = StoppedProcess(ETCD, "quorate-drill-1-1", 75.0, CLAIM)
CUT = NetworkCut((2380,), "quorate-drill-1-1", 75.0)
NODE = Node("a", "10.0.0.1", SSH, "/var/lib/quorate", "drill")
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
POD = StaticPod("etcd", MANIFEST, (2379,))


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
    )


def words(left: RemainingActs[Command]) -> list[str]:
    assert not isinstance(left, Wait)
    return [str(act) for act in left]


class TestLaying:
    def test_fault_starts_its_removal_timer_first(self) -> None:
        for fault in (STOP, CUT):
            (act,) = words(fault.lay(seen(), 0))
            assert act.startswith("systemd-run ")
            assert "--on-active=75s" in act
            assert shlex.split(act)[-1] == fault.script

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
        assert pod.script == f"[ -e {CLAIM} ] || {{ [ -e {MANIFEST} ] || mv -T {POD.parked} {MANIFEST}; }}"


class TestWiping:
    LIVE = "/var/lib/etcd/default"
    WIPE = WipedMember(replace(STOP, how="kill"), LIVE, "drill-1")

    def test_wipe_fault_kills_etcd_and_moves_data_aside(self) -> None:
        assert words(self.WIPE.lay(seen(self.LIVE), 0))[0].startswith("systemd-run ")
        assert (
            words(self.WIPE.lay(seen(self.LIVE, timer=True), 0))[0] == "systemctl kill --signal=SIGKILL etcd.service"
        )
        dead = seen(self.LIVE, etcd="failed", timer=True)
        assert words(self.WIPE.lay(dead, 0)) == [f"mv -T {self.LIVE} {self.LIVE}.drill-1"]
        assert self.WIPE.lay(seen(self.WIPE.aside, etcd="failed", timer=True), 0) == ()

    def test_removed_wipe_fault_puts_data_back(self) -> None:
        gone = seen(self.WIPE.aside, etcd="failed", timer=True)
        assert words(self.WIPE.lift(gone, 0)) == [f"mv -T {self.LIVE}.drill-1 {self.LIVE}"]
        assert "systemctl start etcd.service" in words(self.WIPE.lift(seen(self.LIVE, etcd="failed"), 0))[-1]

    def test_removed_wipe_fault_keeps_restored_data(self) -> None:
        restored = seen(self.LIVE, self.WIPE.aside, timer=True)
        assert words(self.WIPE.lift(restored, 0)) == [f"rm -rf {self.LIVE}.drill-1"]
        assert words(self.WIPE.lift(seen(self.LIVE, timer=True), 0)) == ["systemctl stop quorate-drill-1-1.timer"]
        assert self.WIPE.lift(seen(self.LIVE), 0) == ()

    def test_wipe_fault_is_not_removed_on_claimed_node(self) -> None:
        with pytest.raises(Refusal, match="drill-1 stays until it has ended"):
            self.WIPE.lift(seen(self.LIVE, self.WIPE.aside, CLAIM), 0)

    def test_wipe_fault_timer_puts_data_back_on_unclaimed_node(self) -> None:
        back = f"[ -e {CLAIM} ] || [ -e {self.LIVE} ] || mv -T {self.LIVE}.drill-1 {self.LIVE}"
        assert self.WIPE.script == f"{back}; [ -e {CLAIM} ] || {{ systemctl start etcd.service; }}"


class TestHiding:
    KEY, CRT = "/etc/kubernetes/pki/apiserver.key", "/etc/kubernetes/pki/apiserver.crt"
    HIDE = HiddenFiles(replace(STOP, how="kill"), (KEY, CRT), "drill-1")

    def test_hide_fault_stops_process_before_renaming_files(self) -> None:
        assert words(self.HIDE.lay(seen(self.KEY, self.CRT), 0))[0].startswith("systemd-run ")
        assert words(self.HIDE.lay(seen(self.KEY, self.CRT, timer=True), 0))[0].startswith("systemctl kill ")
        first = self.HIDE.lay(seen(self.HIDE.aside(self.KEY), self.CRT, etcd="failed", timer=True), 0)
        assert words(first) == [f"mv -T {self.CRT} {self.CRT}.quorate-drill-1"]
        assert self.HIDE.lay(seen(*self.HIDE.asides, etcd="failed", timer=True), 0) == ()

    def test_removed_hide_fault_puts_files_back_before_start(self) -> None:
        hidden = seen(*self.HIDE.asides, etcd="failed", timer=True)
        assert self.HIDE.lift(hidden, 0) == (self.HIDE.compare,)
        back = seen(self.KEY, self.CRT, etcd="inactive", timer=True)
        assert "systemctl start etcd.service" in words(self.HIDE.lift(back, 0))[0]
        assert words(self.HIDE.lift(seen(self.KEY, timer=True), 0)) == ["systemctl stop quorate-drill-1-1.timer"]
        assert self.HIDE.lift(seen(self.KEY, self.CRT), 0) == ()

    def test_hide_fault_is_not_removed_on_claimed_node(self) -> None:
        with pytest.raises(Refusal, match=r"\*\.quorate-drill-1 until it has ended"):
            self.HIDE.lift(seen(*self.HIDE.asides, CLAIM), 0)

    def test_hide_fault_timer_puts_files_back_on_unclaimed_node(self) -> None:
        assert self.HIDE.script.startswith(f"[ -e {CLAIM} ] || {{ same() {{ ")
        assert f"for f in {self.KEY} {self.CRT}; do " in self.HIDE.script
        assert self.HIDE.script.endswith(f"; [ -e {CLAIM} ] || {{ systemctl start etcd.service; }}")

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
        assert words(STOP.lift(seen(timer=True), 0)) == ["systemctl stop quorate-drill-1-1.timer"]
        assert STOP.lift(seen(), 0) == ()

    def test_network_fault_removal_deletes_table_and_timer(self) -> None:
        assert words(CUT.lift(seen(timer=True, cut=True), 0)) == [
            f"{NFT_PATH} delete table inet quorate_drill",
            "systemctl stop quorate-drill-1-1.timer",
        ]
        assert CUT.lift(seen(), 0) == ()

    def test_fault_removal_starts_nothing_on_claimed_node(self) -> None:
        assert STOP.lift(seen(CLAIM, etcd="inactive"), 0) == ()
        assert STOP.script == f"[ -e {CLAIM} ] || {{ systemctl start etcd.service; }}"

    def test_manual_fault_removal_command_is_complete(self) -> None:
        text = format_manual_removal(NODE, CUT)
        assert text.startswith(f"{format_root_ssh(NODE)} sh -c ")
        assert "nft delete table inet quorate_drill; systemctl stop quorate-drill-1-1.timer" in text
        assert "rm -f /var/lib/quorate/drill/claim" in text
