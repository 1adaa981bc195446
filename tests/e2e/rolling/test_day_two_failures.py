"""Work on one member after another that fails, is cancelled or is adopted, on real nodes."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.replaced_member import read_status
from tests.support.e2e.rolling_work import (
    BUSY_MACHINE,
    assert_whole,
    begin_runbook,
    list_members,
    list_refusals,
    on_node,
    run_runbook,
    start_only_if,
    temporary_inventory,
)
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
DROP_PEERS = (
    "nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }; "
    "add rule inet test in tcp dport 2380 drop'"
)


@pytest.fixture(scope="module")
def three() -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("f", members=3, etcd="3.6", spares=2):
        work.name_authority(quorate)
        yield quorate


def test_scratch_etcd_of_a_killed_preflight_removes_itself(three: QuorateCli) -> None:
    new = three.lab.spares[0]
    argv = [
        str(QUORATE),
        "--config",
        str(three.config),
        "preflight",
        three.cluster,
        "--host",
        new.address,
        "--duration",
        "8s",
    ]
    with subprocess.Popen(argv) as running:
        wait_until(lambda: bool(on_node(three, new, "pidof etcd || true")), poll_s=0.2)
        running.kill()
    wait_until(lambda: not on_node(three, new, "ls -A /var/lib/etcd; pidof etcd || true"), poll_s=1)


def test_preflight_names_the_member_with_the_slow_disk(three: QuorateCli) -> None:
    slow = list_members(three)[1]
    delay = "-e trace=fdatasync -e inject=fdatasync:delay_exit=300000"
    on_node(three, slow, f"systemd-run --unit=slow-disk strace -f -o /dev/null {delay} -p $(pidof etcd)")
    try:
        result = three.json("preflight", three.cluster, slow.name, "--duration", "8s", "--load", exit_code=3)
    finally:
        on_node(three, slow, "systemctl stop slow-disk")
    (sync,) = (each for each in result["figures"] if each["what"] == "wal-sync")
    assert (sync["node"], sync["verdict"]) == (slow.name, "unfit")
    assert sync["p99_s"] >= 0.3


def test_new_node_with_a_shut_peer_port_is_refused(three: QuorateCli) -> None:
    with temporary_inventory(three):
        shut = work.enlist(three, 2)[1]
        on_node(three, shut, DROP_PEERS)
        try:
            assert list_refusals(three, "scale", *BUSY_MACHINE) == ["reach"]
        finally:
            on_node(three, shut, "nft delete table inet test")


def test_second_new_member_that_does_not_start_takes_back_the_first_too(three: QuorateCli) -> None:
    with temporary_inventory(three):
        new = work.enlist(three, 2)
        with start_only_if(three, new[1], "false"):
            result = run_runbook(three, "scale", *BUSY_MACHINE, exit_code=9)
    assert [step["id"] for step in result["steps"] if step["state"] == "failed"] == [f"start:{new[1].name}"]
    assert_whole(three, result, "undone")
    for node in new:
        assert list_leftovers(three, node) == []
        assert on_node(three, node, "ls -A /var/lib/etcd; pidof etcd || true") == ""


def test_cluster_grows_to_five_and_loses_its_leader_and_a_dead_member(three: QuorateCli) -> None:
    work.grow(three, 2)
    leader, *_, dead = sorted(list_members(three), key=lambda node: not read_status(three.lab, node).leads)
    on_node(three, dead, "systemctl stop etcd")
    work.shrink(three, [leader, dead])


def test_migration_is_adopted_after_its_temporal_server_was_lost(three: QuorateCli) -> None:
    old, (new,) = list_members(three)[0], work.enlist(three, 1)
    with begin_runbook(three, "migrate", "--remove", old.name, *BUSY_MACHINE) as running:
        assert running.reach(f"remove:{old.name}")
        three.kill("daemon")
        three.kill("temporal")
    for path in three.state.rglob("temporal*.db*"):
        path.unlink()
    wait_until(lambda: three.run("up", "--detach").returncode == 0, 300, 0.5)
    three.json("adopt", three.cluster, exit_code=10)
    three.json("retry", running.operation)
    result = three.json("watch", running.operation)
    assert old not in list_members(three)
    assert "next" not in result  # the daemon follows the edited inventory by itself
    assert_whole(three, result, "migrated")
    assert new in list_members(three)


def test_move_that_fails_at_its_last_restart_leaves_the_old_address(three: QuorateCli) -> None:
    node = list_members(three)[0]
    unit = on_node(three, node, "systemctl show -p FragmentPath --value etcd")
    before = on_node(three, node, f"sha256sum {unit} /etc/etcd/pki/*")
    with (
        temporary_inventory(three),
        start_only_if(three, node, f"grep -q advertise-client-urls={node.client_url} {unit}"),
    ):
        work.renumber(three, node)
        result = run_runbook(three, "update-member", node.name, exit_code=9)
    assert [step["id"] for step in result["steps"] if step["state"] == "failed"] == [f"advertise:{node.name}"]
    assert_whole(three, result, "undone")
    assert on_node(three, node, f"sha256sum {unit} /etc/etcd/pki/*") == before


def test_member_that_is_down_comes_back_at_another_address(three: QuorateCli) -> None:
    node = list_members(three)[1]
    on_node(three, node, "systemctl stop etcd")
    work.renumber(three, node)
    assert_whole(three, run_runbook(three, "update-member", node.name), "updated")


def test_cancel_in_the_last_phase_brings_back_the_old_authority(three: QuorateCli) -> None:
    nodes, pki = sorted(list_members(three), key=lambda node: node.name), three.lab.folder / "pki"

    def read_files() -> list[object]:
        own = {path.name: path.read_bytes() for path in pki.glob("*.*")}
        return [own, *(on_node(three, node, "sha256sum /etc/etcd/pki/*") for node in nodes)]

    before = read_files()
    with work.lose_no_write(three), begin_runbook(three, "rotate-authority") as running:
        assert running.reach(f"distrust:{nodes[0].name}")
        three.run("cancel", running.operation)
        assert_whole(three, running.finish(9), "undone")
    assert read_files() == before
