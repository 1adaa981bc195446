"""`quorate maintain` on real nodes: a cluster that refuses every write takes them again."""

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import GrpcEtcd, GrpcEtcds
from activities.adapters.etcd.connection import call_etcd
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.lab import Lab, Node, wreck
from quorate.common.errors import QuorateError
from quorate.ports import EtcdClient
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.replaced_member import etcd_target, hash_all_members, read_status, write_meanwhile
from tests.support.e2e.rolling_work import edit_cluster, temporary_inventory
from tests.support.etcd.full_etcd import fill
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
QUOTA_MIB, DISK_MIB = 64, 768  # etcd keeps five files of 64 MiB of its log
FIRST_WRITE_S = 120.0  # beside another lab
SILENCE_S = 8.0  # an election, and a client that waits for the answer of the blocked member


@pytest.fixture(scope="module")
def small_lab() -> Iterator[Lab]:
    yield from run_lab("q", members=3, etcd="3.6", control_plane="none", quota_mib=QUOTA_MIB, data_tmpfs_mib=DISK_MIB)


@pytest.fixture(scope="module")
def small(small_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon(small_lab)


def maintain(quorate: QuorateCli, *more: str, exit_code: int = 0) -> dict[str, Any]:
    return quorate.json("maintain", quorate.cluster, "--confirm", quorate.cluster, *more, exit_code=exit_code)


def begin_maintenance(quorate: QuorateCli, *more: str) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "maintain", quorate.cluster, *more]
    argv += ["--confirm", quorate.cluster, "-o", "json"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def etcd(made: Lab, node: Node) -> Any:
    return GrpcEtcds(LocalSecrets({})).at(etcd_target(made, node))


def fill_up(made: Lab) -> None:
    """Until etcd refuses every write: one key is written again and again."""
    with etcd(made, made.nodes[0]) as member:
        member.put("kept", b"a value")
        with pytest.raises(QuorateError, match="database space exceeded"):
            fill(member, QUOTA_MIB << 20)


def takes_writes(member: EtcdClient) -> bool:
    try:
        member.put("first", b"")
    except QuorateError:
        return False
    return True


def assert_maintained(quorate: QuorateCli, result: dict[str, Any]) -> None:
    made = quorate.lab
    assert (result["outcome"], result["error"]) == ("maintained", None)
    for node in made.nodes:
        seen = read_status(made, node)
        assert seen.alarms == ()
        assert seen.db_bytes < QUOTA_MIB << 19
    assert len(hash_all_members(made)) == 1
    assert [list_leftovers(quorate, each) for each in made.nodes] == [[], [], []]
    assert quorate.run("audit", "verify", result["operation"]).returncode == 0


def count_acts(quorate: QuorateCli, operation: str, act: str) -> dict[str, int]:
    """How often each member was asked for it, answered or not."""
    begun = [each for each in quorate.trail(operation) if each["event"] == "intent" and " ".join(each["argv"]) == act]
    return {node.name: sum(each["place"] == node.name for each in begun) for node in quorate.lab.nodes}


def list_operations(quorate: QuorateCli) -> set[str]:
    return {path.name for path in (quorate.state / "operations").glob("maintain-*")}


def has_begun_defragmentation(quorate: QuorateCli, known: set[str]) -> bool:
    new = list_operations(quorate) - known
    return (
        any(each["event"] == "intent" and each["argv"] == ["etcd", "defrag"] for each in quorate.trail(*new))
        if new
        else False
    )


def test_full_cluster_takes_writes_again_after_one_command(small: QuorateCli) -> None:
    made = small.lab
    fill_up(made)
    (alarm,) = (each for each in small.json("inspect", made.name, exit_code=3)["findings"] if each["id"] == "nospace")
    assert alarm["next"].endswith(f"maintain {made.name}")
    with begin_maintenance(small) as running, etcd(made, made.nodes[0]) as member:
        wait_until(lambda: takes_writes(member) or bool(running.poll()), FIRST_WRITE_S, 0.1)
        answer, output = running.communicate(timeout=400)
    assert running.returncode == 0, answer + output
    result = json.loads(answer)
    assert_maintained(small, result)
    assert count_acts(small, result["operation"], "etcd defrag") == {node.name: 1 for node in made.nodes}


@pytest.mark.long
def test_member_is_not_defragmented_twice_after_daemon_was_killed(small: QuorateCli) -> None:
    made = small.lab
    fill_up(made)
    known = list_operations(small)
    with begin_maintenance(small) as running, etcd(made, made.nodes[0]) as first:
        wait_until(lambda: has_begun_defragmentation(small, known) or bool(running.poll()), 300, 0.005)
        # The record comes before the call, and a call that was never sent is rightly made again.
        wait_until(lambda: first.look().db_bytes < QUOTA_MIB << 19, 60, 0.005)
        small.kill("daemon")
        wait_until(lambda: small.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = running.communicate(timeout=400)
    assert running.returncode == 0, answer + output
    result = json.loads(answer)
    assert_maintained(small, result)
    assert count_acts(small, result["operation"], "etcd defrag") == {node.name: 1 for node in made.nodes}


@pytest.mark.long
def test_clients_write_on_while_members_are_defragmented(small: QuorateCli) -> None:
    made = small.lab
    with etcd(made, made.nodes[0]) as member:
        for _ in range(QUOTA_MIB // 2):
            member.put("large", bytes(1 << 20))
    with write_meanwhile(made, made.nodes[0]) as writer:
        result = maintain(small, "--override-gate", "not-worth-it", "--reason", "a test")
    assert result["outcome"] == "maintained"
    assert writer.lost(made.nodes[0]) == []
    assert writer.longest_s < SILENCE_S


@pytest.mark.long
def test_schedule_maintains_a_full_cluster_without_a_person(small: QuorateCli) -> None:
    def list_maintained() -> list[str]:
        runs = small.json("schedule", "history", small.cluster, "--maintenance")["runs"]
        return [each["operation"] for each in runs if each["outcome"] == "maintained"]

    fill_up(small.lab)
    try:
        with temporary_inventory(small):
            with edit_cluster(small) as cluster:
                cluster["maintenance"] = {"schedule": {"every": "1m"}}
            small.down()
            small.up()
            wait_until(lambda: bool(list_maintained()), 400, 1)
            assert_maintained(small, small.json("watch", list_maintained()[0]))
    finally:
        small.down()
        small.up()


@pytest.mark.long
def test_disk_without_room_for_the_copy_is_refused(small: QuorateCli) -> None:
    made = small.lab
    fill_up(made)
    wreck(made, "fill-disk", made.nodes[1].name)
    try:
        result = maintain(small, exit_code=4)
    finally:
        wreck(made, "free-disk", made.nodes[1].name)
    assert [gate["id"] for gate in result["refusals"]] == ["no-room"]
    assert f"on {made.nodes[1].name}" in result["error"]["message"]
    assert_maintained(small, maintain(small))


@pytest.mark.long
def test_corrupt_alarm_is_refused_and_stays(small: QuorateCli) -> None:
    """The last test of this lab: etcd takes nothing until a person has seen to it."""
    made = small.lab
    seen = read_status(made, made.nodes[2])
    with etcd(made, made.nodes[0]) as member:
        assert isinstance(member, GrpcEtcd)
        request = rpc.AlarmRequest(
            action=rpc.AlarmRequest.ACTIVATE, memberID=int(seen.member_id, 16), alarm=rpc.AlarmType.CORRUPT
        )
        call_etcd(member.channel, "Maintenance/Alarm", request, rpc.AlarmResponse, 5.0)
    result = maintain(small, exit_code=4)
    assert "corrupt" in {gate["id"] for gate in result["refusals"]}
    assert (seen.member_id, "CORRUPT") in read_status(made, made.nodes[0]).alarms


@pytest.mark.long
@pytest.mark.kubeadm
def test_static_pods_are_maintained_while_the_api_servers_write(kubeadm: QuorateCli) -> None:
    made = kubeadm.lab
    with write_meanwhile(made, made.nodes[0]) as writer:
        result = maintain(kubeadm, "--override-gate", "not-worth-it", "--reason", "a test")
    assert result["outcome"] == "maintained"
    assert {"ready"} <= {step["id"] for step in result["steps"] if step["state"] == "done"}
    assert writer.longest_s < SILENCE_S
