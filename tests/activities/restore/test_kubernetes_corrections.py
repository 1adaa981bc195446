"""The steps that correct an older backup's Nodes and kubeadm's record, on an in-memory API server."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from temporalio.testing import ActivityEnvironment

from activities.adapters.local.audit_files import FileJournals
from activities.cluster.queries import ForwardedApis
from activities.restore.control_plane_check import ControlPlaneActivities
from activities.restore.kubernetes_corrections import CorrectionActivities
from quorate.common.errors import Forbidden
from quorate.ports import KubeNode
from quorate.restore.durations import measure_restore
from tests.fakes.machine import FakeHosts
from tests.support.clock import ManualClock
from tests.support.fake_api_server import FakeApiServer, verification_input
from tests.support.restore.restore_on_fakes import healthy_machine
from tests.support.services import memory_services

ROLE = "node-role.kubernetes.io/control-plane"
UNREACHABLE = "node.kubernetes.io/unreachable:NoSchedule"
RETIRED = KubeNode(
    "old", ("10.0.0.9",), labels={ROLE: "", "zone": "east"}, taints=(f"{ROLE}:NoSchedule", UNREACHABLE)
)
NEW = KubeNode("node-c", ("10.0.0.3",))
WORKER = KubeNode("w1", ("10.0.9.1",))
TASK = replace(verification_input(), added_members=("c",), former_hosts=("10.0.0.9",), patience_s=5.0)


@dataclass
class RestoredApiServer(FakeApiServer):
    registered: tuple[KubeNode, ...] = ()
    record: str = ""
    may_write: bool = True
    marked: dict[str, tuple[Mapping[str, str], tuple[str, ...]]] = field(default_factory=dict)

    def nodes(self, *, cached: bool = False) -> tuple[KubeNode, ...]:
        return self.registered

    def mark_node(self, name: str, labels: Mapping[str, str], taints: tuple[str, ...], _cri_socket: str) -> None:
        self.marked[name] = labels, taints

    def read_kubeadm_config(self) -> str:
        return self.record

    def write_kubeadm_config(self, text: str) -> None:
        if not self.may_write:
            raise Forbidden("it may not update configmaps")
        self.record = text


def run_step(api: RestoredApiServer, method: str, root: Path) -> tuple[str, ...]:
    """Run a step, and return the findings that the result gets from it."""
    clock, hosts = ManualClock(), FakeHosts({name: healthy_machine(name) for name in "abc"})
    services = memory_services(FileJournals(root, "chain", clock.time).at, hosts=hosts, clock=clock)
    step = getattr(CorrectionActivities(services, ForwardedApis(api, hosts)), method)
    return measure_restore({"roles": [ActivityEnvironment().run(step, TASK)]}).findings


def test_new_member_gets_only_the_role_of_the_restored_control_plane(tmp_path: Path) -> None:
    api = RestoredApiServer({}, 1, registered=(RETIRED, NEW, WORKER))
    assert run_step(api, "restore_roles", tmp_path) == ()
    assert api.marked == {"node-c": ({ROLE: ""}, (f"{ROLE}:NoSchedule",))}


def test_new_member_gets_every_taint_that_all_restored_nodes_have(tmp_path: Path) -> None:
    reserved = replace(RETIRED, taints=("CriticalAddonsOnly=true:NoExecute",))
    repaired = replace(reserved, name="other", taints=(*reserved.taints, "repair:NoSchedule"))
    api = RestoredApiServer({}, 1, registered=(repaired, reserved, NEW))
    run_step(api, "restore_roles", tmp_path)
    assert api.marked == {"node-c": ({ROLE: ""}, reserved.taints)}


def test_unknown_image_of_etcd_is_a_finding(tmp_path: Path) -> None:
    api = RestoredApiServer({}, 1, record="etcd: {local: {imageTag: 3.5.33-0}}")
    (finding,) = run_step(api, "correct_record", tmp_path)
    assert "was not corrected: the nodes did not answer in time, or do not all have the same image" in finding


def test_control_plane_without_a_taint_gives_none(tmp_path: Path) -> None:
    api = RestoredApiServer({}, 1, registered=(replace(RETIRED, taints=()), NEW))
    run_step(api, "restore_roles", tmp_path)
    assert api.marked == {"node-c": ({ROLE: ""}, ())}


def test_node_that_does_not_register_is_a_finding_with_its_commands(tmp_path: Path) -> None:
    (finding,) = run_step(RestoredApiServer({}, 1, registered=(RETIRED,)), "restore_roles", tmp_path)
    assert finding.endswith(f"`kubectl label node c {ROLE}= && kubectl taint node c {ROLE}:NoSchedule`")


def test_record_gets_the_present_members_or_a_finding(tmp_path: Path) -> None:
    api = RestoredApiServer({}, 1, record="etcd: {external: {endpoints: ['https://10.0.0.9:2379']}}", may_write=False)
    (finding,) = run_step(api, "correct_record", tmp_path)
    assert "was not corrected: it may not update configmaps" in finding
    api.may_write = True
    assert run_step(api, "correct_record", tmp_path) == ()
    assert ("10.0.0.9" in api.record, "https://10.0.0.3:2379" in api.record) == (False, True)


def test_nobody_is_told_to_restart_the_kubelet_of_a_retired_node(tmp_path: Path) -> None:
    clock, api = ManualClock(), RestoredApiServer({}, 1, registered=(RETIRED, NEW, WORKER))
    services = memory_services(FileJournals(tmp_path, "chain", clock.time).at, clock=clock)
    task = replace(TASK, shares=tuple(replace(each, control=()) for each in TASK.shares))
    receipt = ActivityEnvironment().run(
        ControlPlaneActivities(services, ForwardedApis(api, FakeHosts({}))).verify, task
    )
    restart, delete = measure_restore({"verify-api": [receipt]}).findings
    assert "on each of w1: `systemctl restart kubelet`" in restart
    assert delete.endswith("`kubectl delete node old`")
