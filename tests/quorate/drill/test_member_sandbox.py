"""A sandbox on a member goes only to a follower that the cluster can spare, and stays apart from that member."""

import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.admission.requests import admit_request
from quorate.common.errors import BadInput, NoAnswer, Refusal
from quorate.drill.prove import build_prove_request, build_reading_request
from quorate.drill.sandbox.api_server import SandboxApiServer, find_node_process, read_node_keys
from quorate.drill.sandbox.etcd_server import SLICE, MemberLimits
from quorate.drill.sandbox.member_choice import (
    MemberPlacement,
    MemberSurvey,
    NodeRoom,
    build_room_query,
    choose_sandbox_member,
    describe_placement,
    parse_node_room,
)
from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.inventory.models import Cluster
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import NodeProcess, NodePrograms, PodManifest
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.drill.sandbox_trial import TRIAL

GIB = 2**30
LIMITS = MemberLimits(2 * GIB, 100, 50 << 20)
PLACEMENT = MemberPlacement("b", LIMITS, GIB, usual_fsync_s=0.002)
ROOM = NodeRoom(free_bytes=10 * GIB, disk_bytes=100 * GIB, memory_bytes=4 * GIB)


def build_status(name: str, names: str = "abc", **changes: Any) -> EtcdStatus:
    """Build the status of a member of a cluster that `a` leads."""
    members = tuple(ListedMember(each, each, (), ()) for each in names)
    return replace(EtcdStatus("c1", name, "3.6.4", 9, 2, 9000, 9000, "a", GIB, GIB, members=members), **changes)


def choose_member(names: str = "abc", statuses: dict[str, Any] | None = None, **rooms: NodeRoom | NoAnswer) -> str:
    usual = {each: build_status(each, names) for each in names}
    survey = MemberSurvey("prove-1", usual | (statuses or {}), dict.fromkeys(names, ROOM) | rooms)
    return choose_sandbox_member(survey, LIMITS, GIB)


class TestChoice:
    def test_first_follower_is_chosen(self) -> None:
        assert choose_member() == "b"

    @pytest.mark.parametrize("room", [replace(ROOM, free_bytes=GIB), replace(ROOM, memory_bytes=0), NoAnswer("down")])
    def test_follower_whose_node_does_not_fit_is_passed_over(self, room: NodeRoom | NoAnswer) -> None:
        assert choose_member(b=room) == "c"

    def test_node_that_is_a_sandbox_already_is_chosen_again(self) -> None:
        assert choose_member(c=replace(ROOM, memory_bytes=0, sandbox_holder="browse-1")) == "c"

    @pytest.mark.parametrize("names", ["a", "ab"])
    def test_small_cluster_can_spare_no_member(self, names: str) -> None:
        with pytest.raises(Refusal, match="member-needed: a is the leader"):
            choose_member(names)

    @pytest.mark.parametrize(
        "status",
        [
            NoAnswer("down"),
            build_status("c", raft_applied=1),
            build_status("c", leader=""),
            build_status("c", cluster_id="other"),
            build_status("c", alarms=(("c", "CORRUPT"),)),
        ],
    )
    def test_follower_that_the_quorum_needs_is_refused(self, status: EtcdStatus | NoAnswer) -> None:
        with pytest.raises(Refusal, match="a quorum needs 2 healthy voters, and there are 1 beside b"):
            choose_member(statuses={"c": status})

    def test_five_members_spare_one_while_another_is_down(self) -> None:
        assert choose_member("abcde", {"b": NoAnswer("down")}) == "c"

    def test_only_the_operation_that_has_claimed_the_members_gets_one(self) -> None:
        assert choose_member(a=replace(ROOM, member_holder="prove-1")) == "b"
        with pytest.raises(Refusal, match="a belongs to operation maintain-1"):
            choose_member(a=replace(ROOM, member_holder="maintain-1"))

    def test_sandbox_never_fills_a_disk_to_where_the_kubelet_evicts(self) -> None:
        room = replace(ROOM, eviction_percent=15)
        with pytest.raises(Refusal, match=r"member-room: b has 10240 MiB .* must leave 15360 MiB"):
            choose_member(b=room, c=room)

    def test_answer_of_a_node_is_parsed_and_silence_means_nothing_free(self) -> None:
        output = "disk 2 10 4096\nmemory 3\nkubelet runs\nsandbox browse-1 1 1\n"
        assert parse_node_room(output) == NodeRoom(8192, 40960, 3072, eviction_percent=15, sandbox_holder="browse-1")
        assert parse_node_room("") == NodeRoom(0, 0, 0)


LOW_THRESHOLDS = '\n  imagefs.available: "2.5%"\n  nodefs.available: 0%\n  nodefs.inodesFree: 50%\n'


@pytest.mark.parametrize(
    ("flags", "thresholds", "percent"),
    [
        ("--config=FILE", "", 15),
        ("--config=FILE", "evictionHard:\n  nodefs.available: 5%\n", 15),
        ("--config=FILE", "evictionHard:\n  nodefs.available: '20%'\n  imagefs.available: 1Gi\n", 20),
        ("--config=FILE", f"evictionHard:{LOW_THRESHOLDS}", 2.5),
        ("--config FILE --v=2", "evictionHard:\n  nodefs.available: 100%\n  imagefs.available: 100%\n", 0),
        ("--config=FILE", f"evictionMinimumReclaim:{LOW_THRESHOLDS}", 15),
        ("--config=FILE", f"evictionSoft:{LOW_THRESHOLDS}", 15),
        ("--config=FILE", f"evictionHard:{LOW_THRESHOLDS}evictionSoft:\n  nodefs.available: 8%\n", 8),
        ("--config=/etc/kubelet.yaml", f"evictionHard:{LOW_THRESHOLDS}", 15),
        ("--config=FILE --config-dir=/etc/kubelet.d", f"evictionHard:{LOW_THRESHOLDS}", 15),
        (
            "--config=FILE --eviction-hard=memory.available<30%,nodefs.available<25%",
            f"evictionHard:{LOW_THRESHOLDS}",
            25,
        ),
    ],
)
def test_room_of_a_node_respects_the_thresholds_of_its_kubelet(
    tmp_path: Path, flags: str, thresholds: str, percent: float
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(thresholds)
    query = build_room_query(str(tmp_path), member_claim="", sandbox_claim="", kubelet_config=str(config))
    argv = ("sh", "-c", "echo; read -r _", *flags.replace("FILE", str(config)).split())
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as kubelet:
        assert kubelet.stdout
        kubelet.stdout.readline()
        (tmp_path / "pidof").write_text(f"#!/bin/sh\necho {kubelet.pid}\n")
        (tmp_path / "pidof").chmod(0o700)
        output = subprocess.check_output(query.argv, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True)
    assert parse_node_room(output).eviction_percent == percent


@pytest.mark.parametrize(
    ("answer", "ending"),
    [
        ("throttle v2\nfilesystem ext2/ext3", "100 % of a core, and 50 MiB/s of disk writes"),
        ("throttle v1\nfilesystem xfs", "what the kernel writes in the background has no limit"),
        ("throttle v2\nfilesystem zfs", "the kernel cannot limit them in that directory"),
        ("filesystem xfs", "the kernel cannot limit them in that directory"),
        ("cgroups missing\nthrottle v2\nfilesystem xfs", "systemd has no cgroup controllers there"),
    ],
)
def test_output_says_which_limit_the_node_cannot_enforce(answer: str, ending: str) -> None:
    room = parse_node_room(answer)
    placement = replace(PLACEMENT, has_cgroups=room.has_cgroups, write_limit=room.write_limit)
    assert describe_placement(placement).endswith(ending)


class TestInventory:
    def test_member_sandbox_survives_a_payload(self) -> None:
        cluster = build_inventory(sandbox="member").cluster("demo")
        assert cluster.sandbox
        assert cluster.sandbox.on_member
        assert Cluster.model_validate_json(cluster.model_dump_json()) == cluster

    @pytest.mark.parametrize(
        ("sandbox", "message"),
        [
            ("members", "expected `member`"),
            ({"on_member": True}, "expected either `host`"),
            ({"cpu_percent": 50}, "need `on_member: true`"),
            ({"host": None, "on_member": True, "data_dir": "/var/lib/etcd/default/x"}, "has the member's data"),
        ],
    )
    def test_mistake_is_refused(self, sandbox: object, message: str) -> None:
        with pytest.raises(BadInput, match=message):
            build_inventory(sandbox=sandbox)

    def test_missing_sandbox_advises_the_option(self) -> None:
        with pytest.raises(BadInput) as raised:
            build_reading_request(build_inventory(sandbox=None), "demo", "extract-1", "ann")
        assert "--on-member" in str(raised.value.advice)

    def test_daemon_keeps_the_option_but_chooses_the_member_itself(self) -> None:
        inventory = build_inventory()
        request = build_prove_request(inventory, "demo", "prove-1", "ann", on_member=True)
        assert admit_request(request.with_placement(PLACEMENT), inventory) == request


def test_sandbox_has_its_own_claim_names_and_limits_on_the_node_of_the_member() -> None:
    request = build_prove_request(build_inventory(sandbox="member"), "demo", "prove-1", "ann").with_placement(
        PLACEMENT
    )
    assert request.on_member
    assert (request.node.name, request.node.cluster) == ("b", "sandbox")
    assert request.trial.claim.file != request.on_member.claim_file
    assert request.trial.sent_etcd.endswith("/sandbox-etcd")
    assert f"--property=Slice={SLICE}" in request.trial.transient("unit")
    assert f"--slice={SLICE}" in request.trial.get_incoming(1).receive(("cat",)).argv


def test_api_server_gets_the_keys_and_the_kms_socket_of_the_pod_on_its_node() -> None:
    argv = ("kube-apiserver", f"--{ENCRYPTION_FLAG}=/keys/config", "--etcd-prefix=/other", "--etcd-servers=member")
    process = NodeProcess("kube-apiserver", 7, "/", "/kubepods/x", argv)
    pod = PodManifest("/pod.yaml", "kube-apiserver", "kube-apiserver", argv, mounts=(("/kms", "/run/plugin"),))
    keys = read_node_keys("b", process, NodeState(programs=NodePrograms((process,), (pod,))), "unix:///kms/socket\n")
    assert keys.node_files == {ENCRYPTION_FLAG: "/proc/7/root/keys/config"}
    assert keys.words == {"etcd-prefix": "/other"}
    assert "s|unix:///kms/socket|unix:///run/plugin/socket|" in SandboxApiServer(TRIAL, "/api").lay(keys)[-1].argv


@pytest.mark.parametrize(
    "foreign",
    [
        "0::/kubepods.slice/kubepods-pod0a1b2c3d_0a1b_4c3d_8e9f_0a1b2c3d4e5f.slice/cri-containerd-1.scope",
        "4:memory:/kubepods/burstable/pod0a1b2c3d-0a1b-4c3d-8e9f-0a1b2c3d4e5f/1",
        "0::/user.slice/user-1000.slice/session-3.scope",
    ],
)
@pytest.mark.parametrize("own", ["0::/system.slice/etcd.service", f"0::/kubepods/burstable/pod{'a1' * 16}/2"])
def test_program_is_never_taken_from_a_workload_or_a_user_of_the_node(foreign: str, own: str) -> None:
    other, member = NodeProcess("etcd", 5, "/", foreign, ("etcd",)), NodeProcess("etcd", 9, "/", own, ("etcd",))
    assert find_node_process(NodeState(programs=NodePrograms((other, member))), "etcd") == member
    assert find_node_process(NodeState(programs=NodePrograms((other,))), "etcd") is None


def test_directory_that_the_member_uses_too_keeps_its_mode(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    trial = replace(TRIAL, data_dir=str(tmp_path))
    for command in trial.prepare():
        subprocess.run(command.argv, check=True)
    assert [each.stat().st_mode & 0o777 for each in (tmp_path, Path(trial.home))] == [0o755, 0o700]
