"""The rules that only RKE2 and k0s have: their stops and starts, and their gates."""

import json
from dataclasses import replace

import pytest
from pydantic import TypeAdapter

from quorate.cluster.state import ClusterState
from quorate.common.converge import RemainingActs, Wait
from quorate.engine.plan import Plan
from quorate.inventory.models import explain_unknown_layout
from quorate.node.facts.probe import NodeState, PathState, UnitState, parse_probe_output
from quorate.node.facts.processes import NodeProcess, NodePrograms
from quorate.node.facts.static_pods import build_container_stop, get_parked_path
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.node.supervision.distribution_unit import DistributionUnit, K0sUnit, Rke2Unit
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Command
from quorate.restore.distributions import (
    MEMBER_OBJECT_PREFIX,
    UNTRIED_GATE,
    add_untried_gate,
    list_leave_gates,
    list_tried_distributions,
)
from quorate.restore.node_plans import build_supervised_process
from quorate.restore.replace_gates import ReplaceContext, build_replacement_etcd
from tests.support import demo_plans
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.rolling.rolling_states import refused, request, settings, url

K0S, RKE2 = K0sUnit("etcd", "k0scontroller.service", (2379,)), Rke2Unit("etcd", "rke2-server.service", (2379,))
ROOT = "/var/lib/rancher/rke2"
ETCD_MANIFEST, FORCE_RESTART_FILE = f"{ROOT}/agent/pod-manifests/etcd.yaml", f"{ROOT}/force-restart"
FILE = PathState("regular file", "root:root", "600", "1", 0, "1")


def build_barred_node(unit: DistributionUnit, *processes: NodeProcess, pid: int = 0, path: str = "") -> NodeState:
    state = UnitState(unit.unit, "loaded", "active" if pid else "inactive", pid=pid, drop_ins=(unit.drop_in,))
    return NodeState(
        units={unit.unit: replace(state, assert_failed=True), path: UnitState(path, pod_uids=("a1",))},
        paths=dict.fromkeys((unit.drop_in, unit.flag, path), FILE),
        programs=NodePrograms(processes),
    )


def build_process(program: str, pid: int, cgroup: str, *arguments: str) -> NodeProcess:
    return NodeProcess(program, pid, "/", f"0::{cgroup}", (program, *arguments))


def list_words(acts: RemainingActs[Command]) -> list[tuple[str, ...]]:
    assert not isinstance(acts, Wait)
    return [act.argv for act in acts]


class TestFence:
    def test_children_of_a_stopped_k0s_are_killed_with_etcd_last(self) -> None:
        own = f"/system.slice/{K0S.unit}"
        processes = build_process("etcd", 7, own), build_process("kube-apiserver", 8, own)
        (kill,) = list_words(K0S.fence(build_barred_node(K0S, *processes), 0))
        assert kill[-2:] == ("8", "7")

    @pytest.mark.parametrize("unit", [K0S, RKE2])
    def test_etcd_of_a_workload_keeps_running(self, unit: DistributionUnit) -> None:
        workload = build_process("etcd", 9, "/kubepods/pod1/abc", "--data-dir=/data")
        assert unit.fence(build_barred_node(unit, workload), 0) == ()

    def test_rke2_stops_its_pods_while_containerd_still_runs(self) -> None:
        move, pods, unit = list_words(RKE2.fence(build_barred_node(RKE2, pid=5, path=ETCD_MANIFEST), 0))
        assert move[-2:] == (ETCD_MANIFEST, get_parked_path(ETCD_MANIFEST))
        assert pods == build_container_stop("etcd", ("a1",), RKE2.grace_s).argv
        assert f"systemctl stop {RKE2.unit}" in unit[2]

    def test_pod_that_has_outlived_rke2_is_killed(self) -> None:
        etcd = build_process("etcd", 7, "/kubepods/pod1/abc", f"--config-file={ROOT}/server/db/etcd/config")
        (kill,) = list_words(RKE2.fence(build_barred_node(RKE2, etcd), 0))
        assert kill[-1] == "7"

    def test_start_of_rke2_returns_the_manifests_and_forces_new_pods(self) -> None:
        acts = list_words(RKE2.start(build_barred_node(RKE2, path=get_parked_path(ETCD_MANIFEST)), 0))
        assert [words[-1] for words in acts] == [FORCE_RESTART_FILE, ETCD_MANIFEST]

    def test_undo_of_rke2_returns_the_manifests_and_forces_new_pods(self) -> None:
        acts = list_words(RKE2.resume(build_barred_node(RKE2, path=get_parked_path(ETCD_MANIFEST)), 0))
        assert [words[-1] for words in acts] == [FORCE_RESTART_FILE, ETCD_MANIFEST]

    def test_undo_leaves_a_frozen_rke2_as_it_is(self) -> None:
        node = build_barred_node(RKE2, path=get_parked_path(ETCD_MANIFEST))
        assert replace(RKE2, before=FROZEN_STATE).resume(node, 0) == ()

    def test_rke2_is_stopped_and_started_through_the_files_of_its_own_data_dir(self) -> None:
        etcd = settings(distribution="rke2").etcd.model_copy(update={"data_dir": "/srv/rke2/server/db/etcd"})
        adapter = TypeAdapter[SupervisedProcess](SupervisedProcess)
        planned = build_supervised_process("etcd", etcd, (2379,), NodeState(), quorum=True)
        unit, manifest = adapter.validate_json(adapter.dump_json(planned)), "/srv/rke2/agent/pod-manifests/etcd.yaml"
        assert isinstance(unit, Rke2Unit)
        move, pods, _ = list_words(unit.fence(build_barred_node(unit, pid=5, path=manifest), 0))
        force, _ = list_words(unit.start(build_barred_node(unit, path=move[-1]), 0))
        assert (move[-2], pods[-1], force[-1]) == (manifest, "a1", "/srv/rke2/force-restart")
        assert explain_unknown_layout(RKE2.distribution, etcd) == ""

    def test_rke2_with_an_unknown_data_dir_is_not_stopped(self) -> None:
        etcd = settings(distribution="rke2").etcd
        assert "followed by /server/db/etcd" in explain_unknown_layout(RKE2.distribution, etcd)


class TestStoppedK0s:
    def test_its_own_flags_are_not_taken_for_those_of_etcd(self) -> None:
        command = (
            "{ path=/usr/local/bin/k0s ; argv[]=/usr/local/bin/k0s controller --data-dir=/k0s ; ignore_errors=no }"
        )
        node = parse_probe_output(f"Id={K0S.unit}\nLoadState=loaded\nExecStart={command}\n")
        assert node.units[K0S.unit].flags == {}

    def test_its_data_is_replayed_with_its_own_program_and_certificates(self) -> None:
        cluster, program = settings(distribution="k0s"), "/var/lib/k0s/bin/etcd"
        replay = build_temporary_etcd(cluster, cluster.members[0], build_barred_node(K0S, path=program))
        assert replay.binary == program
        assert {"--key-file=/var/lib/k0s/pki/etcd/server.key", "--client-cert-auth=true"} <= set(replay.tls)

    def test_its_replacement_joins_with_the_flags_of_another_member_at_its_own_address(self) -> None:
        cluster, program = settings(distribution="k0s"), "/var/lib/k0s/bin/etcd"
        flags = ("--name=b", f"--listen-peer-urls={url('b', 2380)}", "--quota-backend-bytes=9")
        running = NodeState(units={K0S.unit: UnitState(K0S.unit, "loaded", "active", argv=(program, *flags))})
        seen = ClusterState(nodes={"a": build_barred_node(K0S), "b": running}, etcd={})
        joiner = build_replacement_etcd(ReplaceContext(request(cluster), seen, {}, cluster.members[0]))
        assert joiner.binary == program
        assert {"--name=a", f"--listen-peer-urls={url('a', 2380)}", "--quota-backend-bytes=9"} <= set(joiner.flags)


def build_gated_plan(distribution: str | None, tried: tuple[str, ...] = (), overrides: tuple[str, ...] = ()) -> Plan:
    asked = request(settings(distribution=distribution), overrides=overrides)
    return add_untried_gate(demo_plans.plan(), asked, lambda: tried)


class TestUntriedGate:
    @pytest.mark.parametrize(("distribution", "other"), [("rke2", "k0s"), ("k0s", "rke2")])
    def test_only_a_drill_on_the_same_distribution_opens_it(self, distribution: str, other: str) -> None:
        assert refused(build_gated_plan(distribution, (other,))) == [UNTRIED_GATE]
        assert refused(build_gated_plan(distribution, (distribution,))) == []

    def test_override_is_recorded(self) -> None:
        plan = build_gated_plan("k0s", overrides=(UNTRIED_GATE,))
        assert (refused(plan), [gate.id for gate in plan.overridden]) == ([], [UNTRIED_GATE])

    def test_plan_still_warns_after_a_drill(self) -> None:
        assert "not tested on real installations" in build_gated_plan("rke2", ("rke2",)).losses[-1]

    @pytest.mark.parametrize("distribution", [None, "k3s"])
    def test_plans_of_other_clusters_are_unchanged(self, distribution: str | None) -> None:
        assert build_gated_plan(distribution) == demo_plans.plan()

    def test_cluster_that_has_left_the_inventory_proves_nothing(self) -> None:
        inventory = build_inventory(distribution="k0s")
        assert [list_tried_distributions(inventory, [name]) for name in ("demo", "gone")] == [{"k0s"}, set()]


@pytest.mark.parametrize(
    ("name", "value", "refuses"),
    [
        ("a", {"spec": {"leave": True}}, True),
        ("other-name", {"spec": {"leave": True}, "status": {"peerAddress": "10.0.0.2"}}, True),
        ("a", "k8s:enc:aescbc:v1", True),
        ("a", {"spec": {"leave": False}}, False),
        ("long-gone", {"spec": {"leave": True}, "status": {"peerAddress": "10.0.0.9"}}, False),
    ],
)
def test_k0s_data_must_not_ask_a_restored_member_to_leave(name: str, value: object, *, refuses: bool) -> None:
    objects = {MEMBER_OBJECT_PREFIX + name.encode(): json.dumps(value).encode()}
    assert any(list_leave_gates(objects, settings().members)) is refuses
