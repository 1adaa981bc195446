"""Work on one member after another that fails, is cancelled or is adopted, on real nodes."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from deploy.lab.binaries import make_recipe
from deploy.lab.etcd_release import OF_KUBEADM
from deploy.lab.https import Caller
from deploy.lab.lab import Node
from deploy.lab.ready import etcd_identity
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
    override,
    run_runbook,
    temporary_inventory,
)
from tests.support.fast_command import QUORATE
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
DROP_IN = "/etc/systemd/system/etcd.service.d/test.conf"
DROP_PEERS = (
    "nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }; "
    "add rule inet test in tcp dport 2380 drop'"
)


@pytest.fixture(scope="module")
def three() -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("f", members=3, etcd="3.6", spares=2, sandbox=True):
        work.name_authority(quorate)
        yield quorate


@contextmanager
def start_only_if(quorate: QuorateCli, node: Node, condition: str) -> Iterator[None]:
    text = f'[Service]\nExecStartPre=/bin/sh -c "{condition}"\n'
    on_node(quorate, node, f"install -D -m 0644 /dev/stdin {DROP_IN} <<'EOF'\n{text}EOF\nsystemctl daemon-reload")
    try:
        yield
    finally:
        on_node(quorate, node, f"rm {DROP_IN}; systemctl daemon-reload")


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
    assert "up --detach" in result["next"]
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


def test_release_of_another_version_restarts_nothing(three: QuorateCli) -> None:
    started = [on_node(three, node, "pidof etcd") for node in list_members(three)]
    result = run_runbook(three, "upgrade", "3.7.99", *work.name_release("3.7")[1:], exit_code=9)
    assert "is 3.7." in result["error"]["message"]
    assert [on_node(three, node, "pidof etcd") for node in list_members(three)] == started


@pytest.mark.parametrize("minor", ["3.7", "3.5"])
def test_second_member_that_fails_brings_all_back_to_the_old_version(three: QuorateCli, minor: str) -> None:
    first, second, _ = sorted(list_members(three), key=lambda node: node.name)
    before = work.read_versions(three)
    with work.lose_no_write(three), start_only_if(three, second, "test -L /usr/local/bin/etcd"):
        result = run_runbook(three, "upgrade", *work.name_release(minor), exit_code=9)
    assert [step["id"] for step in result["steps"] if step["state"] == "failed"] == [f"restart:{second.name}"]
    assert_whole(three, result, "undone")
    assert work.read_versions(three) == before
    assert on_node(three, first, "readlink /usr/local/bin/etcd") == "/opt/etcd/etcd"
    wait_until(lambda: read_status(three.lab, first).storage_version == "3.6.0", poll_s=1)


def test_scheduled_backup_runs_during_a_soak_and_a_cancel_goes_back(three: QuorateCli) -> None:
    patch, before = OF_KUBEADM["3.6"], work.read_versions(three)
    make_recipe(patch, print)
    with temporary_inventory(three):
        with work.edit_cluster(three) as cluster:
            cluster["backup"]["schedule"] = {"cron": "0 0 1 1 *"}
        three.down()
        three.up()
        with begin_runbook(
            three, "upgrade", patch.version, "--release", str(patch.folder), "--soak", "1h"
        ) as running:
            assert running.reach("clear")
            wait_until(
                lambda: (
                    "before the last member" in str(three.run("watch", running.operation, "--wait-timeout", "20s"))
                ),
                600,
            )
            assert work.read_versions(three) == {*before, patch.version}
            backup = three.json("schedule", "run-now", three.cluster)["operation"]
            assert three.json("watch", backup)["outcome"] == "verified"
            three.run("cancel", running.operation)
            assert_whole(three, running.finish(9), "undone")
    assert work.read_versions(three) == before


def test_cluster_goes_back_to_3_5_and_up_to_3_7_and_is_restored(three: QuorateCli) -> None:
    work.upgrade(three, *work.name_release("3.5"))
    assert list_refusals(three, "upgrade", "3.4.45", *work.name_release("3.5")[1:]) == ["no-downgrade"]
    work.upgrade(three, *work.name_release("3.6"))
    work.upgrade(three, *work.name_release("3.7"))
    assert three.restore(*override("quorum-healthy"))["outcome"] == "restored"


@pytest.fixture
def before_3_6() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("y", members=1, etcd="3.5")


def test_key_of_the_v2_api_stops_an_upgrade_before_any_restart(before_3_6: QuorateCli) -> None:
    quorate, (node,) = before_3_6, before_3_6.lab.nodes
    restart, setting = "systemctl daemon-reload; systemctl restart etcd", "Environment=ETCD_ENABLE_V2=true"
    on_node(quorate, node, f"printf '[Service]\\n{setting}\\n' | install -D -m 0644 /dev/stdin {DROP_IN}; {restart}")
    Caller(node.client_url, etcd_identity(quorate.lab), 30).call("PUT", "/v2/keys/flannel?value=1", None, (201,))
    on_node(quorate, node, f"rm {DROP_IN}; {restart}")
    started = on_node(quorate, node, "pidof etcd")
    words = (*work.name_release("3.6"), *override("single-member", "no-rehearsal"))
    result = run_runbook(quorate, "upgrade", *words, exit_code=9)
    assert "etcd 3.6 does not start with keys of the v2 API" in result["error"]["message"]
    assert on_node(quorate, node, "pidof etcd") == started
    assert_whole(quorate, result, "undone")


def test_last_member_that_fails_holds_the_upgrade_until_a_retry(before_3_6: QuorateCli) -> None:
    quorate, (node,), (version, *release) = before_3_6, before_3_6.lab.nodes, work.name_release("3.6")
    with start_only_if(quorate, node, "false"):
        held = run_runbook(
            quorate, "upgrade", version, *release, *override("single-member", "no-rehearsal"), exit_code=10
        )
    assert held["error"]["message"].startswith(f"held at step restart:{node.name}")
    assert f"retry {held['operation']}" in held["error"]["next"]
    quorate.json("retry", held["operation"])
    assert_whole(quorate, quorate.json("watch", held["operation"]), "upgraded")
    assert work.read_versions(quorate) == {version}
