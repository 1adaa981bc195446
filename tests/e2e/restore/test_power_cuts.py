"""Real losses of power. The operator and the judge are those of `make robustness ONLY=power`."""

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.lab.disks import list_loop_devices, list_mounts, shut_down_disk, sync_disk
from deploy.lab.lab import down, wreck
from deploy.lab.power import get_node_disks, get_quorate_disk
from deploy.lab.wreck import run_checked
from tests.support.e2e.new_machine import NewMachine
from tests.support.e2e.next_commands import follow_next_lines, format_session, list_advised_overrides
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.rolling_work import begin_runbook, on_node, override
from tests.support.loop_disks import require_loop_disks
from tests.tools.robustness.__main__ import prepare_lab
from tests.tools.robustness.machine_cases import END, RESTORE, ROLLBACK, UNDO, MachineCase
from tests.tools.robustness.machine_faults import POWER_CUT, QUORATE_POWER_CUT, Machines
from tests.tools.robustness.machine_run import run_machine_case
from tests.tools.robustness.product import WHY, remove_lab
from tests.tools.robustness.restore import World
from tests.tools.robustness.run import tidy_world

pytestmark = pytest.mark.lab
ALL_NODES = MachineCase(0, POWER_CUT, RESTORE, "", (END,), 0.0, None, 1, goes_back=False, is_prepared_late=False)


def run_world(disks: str) -> Iterator[World]:
    require_loop_disks(disks)
    name = f"p{os.getpid()}"
    try:
        yield prepare_lab(name, replace(ALL_NODES, disks=disks))
    finally:
        remove_lab(name)


@pytest.fixture(scope="class")
def xfs() -> Iterator[World]:
    yield from run_world("xfs")


@pytest.fixture(scope="class")
def ext4() -> Iterator[World]:
    yield from run_world("ext4")


def cut_restore(world: World, step: str, **changes) -> list[str]:
    """Cut the power at a step of a restore, and let the judge decide. Return the outcomes of all operations."""
    case = replace(ALL_NODES, steps=(step, END), disks=world.lab.spec.disks, **changes)
    run = run_machine_case(world.lab, world.product, case, world.loaded)
    assert not run.flaws, "\n".join((*run.flaws, *run.details))
    assert run.has_struck
    assert tidy_world(world)
    return [each["outcome"] for each in run.results]


def get_cli(world: World) -> QuorateCli:
    return QuorateCli(world.lab, world.product.state.with_name("quorate.yaml"))


class TestOnXfs:
    def test_restore_ends_after_all_nodes_lose_power_in_the_swap(self, xfs: World) -> None:
        assert cut_restore(xfs, "swap") in (["restored"], ["undone"])

    @pytest.mark.long
    @pytest.mark.parametrize("node", [1, None], ids=["one node", "all nodes"])
    def test_restore_starts_etcd_again_after_a_cut_in_verify(self, xfs: World, node: int | None) -> None:
        assert cut_restore(xfs, "verify", node=node) == ["restored"]

    @pytest.mark.long
    def test_finished_restore_leaves_no_empty_claim_after_a_cut(self, xfs: World) -> None:
        assert cut_restore(xfs, END) == ["restored"]

    @pytest.mark.long
    @pytest.mark.parametrize("operation", [UNDO, ROLLBACK])
    def test_restore_goes_back_despite_a_cut_on_its_way_back(self, xfs: World, operation: str) -> None:
        assert cut_restore(xfs, "undo-swap", operation=operation, goes_back=True) == ["undone"]

    @pytest.mark.long
    def test_empty_claim_is_a_finding_and_the_advice_frees_the_node(self, xfs: World) -> None:
        quorate, node = get_cli(xfs), xfs.lab.nodes[1]
        quorate.backup()
        run_checked(xfs.lab, node, "install", "-D", "/dev/null", f"/var/lib/quorate/{quorate.cluster}/claim")
        findings = json.loads(quorate.run("-o", "json").stdout)["clusters"][0]["findings"]
        assert [each for each in findings if "claim" in each["id"] and node.name in json.dumps(each)]
        session = follow_next_lines(quorate)
        assert not list_advised_overrides(session), format_session(session)
        assert not [each for each in list_leftovers(quorate, node) if each.endswith("claim")], format_session(session)
        assert quorate.restore(*WHY)["outcome"] == "restored"

    @pytest.mark.long
    def test_records_are_whole_after_a_cut_of_quorates_machine(self, xfs: World) -> None:
        quorate = get_cli(xfs)
        backup, restore = quorate.backup(), quorate.restore(*WHY)
        wreck(xfs.lab, "power-cut-quorate")
        xfs.product.up()
        for result in (backup, restore):
            assert xfs.product.recorded(result["operation"]) == result["outcome"]
            assert quorate.run("audit", "verify", result["operation"]).returncode == 0
        report = quorate.run("report", restore["operation"])
        assert report.returncode == 0
        assert "NOT FINISHED" not in report.stdout

    @pytest.mark.long
    def test_restore_goes_on_after_a_cut_of_quorates_machine(self, xfs: World) -> None:
        assert cut_restore(xfs, "swap", fault=QUORATE_POWER_CUT) == ["restored"]

    @pytest.mark.long
    def test_maintenance_starts_a_member_that_a_cut_has_left_stopped(self, xfs: World) -> None:
        quorate, node = get_cli(xfs), xfs.lab.nodes[2]
        on_node(quorate, node, "systemctl disable etcd; sync")
        try:
            with begin_runbook(quorate, "maintain", *override("not-worth-it")) as running:
                assert running.reach("compact")
                wreck(xfs.lab, "power-cut", node.name)
                assert running.finish()["outcome"] == "maintained"
        finally:
            on_node(quorate, node, "systemctl enable --now etcd; sync")
        assert (node.name, "systemctl start --no-block etcd.service") in quorate.acts(running.operation)


@pytest.mark.long
class TestOnExt4:
    def test_finished_restore_claims_no_node_after_a_cut(self, ext4: World) -> None:
        quorate = get_cli(ext4)
        quorate.backup()
        quorate.restore(*WHY)
        POWER_CUT.strike(Machines(ext4.lab, ext4.lab.nodes))
        assert [list_leftovers(quorate, node) for node in ext4.lab.nodes] == [[], [], []]

    def test_all_that_init_has_written_outlasts_a_cut(self, ext4: World) -> None:
        disk = get_quorate_disk(ext4.lab.spec)
        machine = NewMachine(ext4.lab, disk.path / "home")
        machine.create_home()
        sync_disk(disk)
        machine.type(machine.init_command)
        written = read_files(machine.home)
        wreck(ext4.lab, "power-cut-quorate")
        assert "known_hosts" in {path.name for path in written if ".ssh" not in path.parts}
        assert read_files(machine.home) == written

    def test_down_leaves_no_disk_of_a_run_that_was_killed_in_a_cut(self, ext4: World) -> None:
        lab = ext4.lab
        ext4.product.up()
        shut_down_disk(get_node_disks(lab.spec, lab.nodes[0])[0])
        down(lab.name)
        assert (list_mounts(lab.folder), list_loop_devices(lab.folder), lab.folder.exists()) == ([], {}, False)


def read_files(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and ".cache" not in path.parts}
