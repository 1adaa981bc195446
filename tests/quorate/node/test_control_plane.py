"""What is wrong with the control plane and its kubelets is told before anything is stopped."""

import json
import shlex
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import OperationRequest
from quorate.engine.options import NO_OPTIONS
from quorate.inventory.machines import Component, EtcdSettings, Kubernetes
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts import static_pods
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, Probe, UnitState, parse_probe_output
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.probe_script import build_probe_script
from quorate.restore import freeze
from quorate.restore.gates import list_restore_gates
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.state_changes import build_state, change_state

NOW, DAY = BACKUP_TIME.timestamp(), 86400.0
ETCD, API = (f"/etc/kubernetes/manifests/{name}.yaml" for name in ("etcd", "kube-apiserver"))
RUNS = {each: UnitState(each, "loaded", "active", "running") for each in (ETCD, API)}
DATA = "/var/lib/etcd"
NODE = NodeState(now=NOW, units=RUNS, spaces={DATA: 10**12}, tools={"/usr/local/bin/etcdutl": "3.6.14"})
DOWN = UnitState(KUBELET_UNIT, "loaded", "inactive", "dead")
WELL = build_state(
    nodes=dict.fromkeys("abc", NODE),
    etcd={name: etcd_status(str(n)) for n, name in enumerate("abc", 1)},
    reads=dict.fromkeys("abc", 41),
    manifests=(manifest(),),
)
CLIENT = "/etc/kubernetes/pki/apiserver-etcd-client.crt"


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    """Of kubeadm's shape."""
    return (
        inventory(tmp_path)
        .clusters["demo"]
        .model_copy(
            update={
                "etcd": EtcdSettings(manifest=ETCD, data_dir=DATA),
                "control_plane": (Component(role="kube-apiserver", manifest=API),),
                "kubernetes": Kubernetes(kubeconfig="file:/k", api_urls=("https://127.0.0.1:6443",)),
            }
        )
    )


def with_b(seen: ClusterState, node: NodeState) -> ClusterState:
    return replace(seen, nodes={**seen.nodes, "b": node})


def found(cluster: Cluster, seen: ClusterState) -> tuple[Finding, ...]:
    return collect_findings(DiagnosisContext("demo", cluster, seen, BACKUP_TIME))


def shut(cluster: Cluster, seen: ClusterState) -> dict[str, str]:
    return {gate.id: gate.evidence for gate in list_restore_gates(cluster, seen, seen.manifests[-1])}


def test_controllers_that_are_parked_on_every_node_wait_for_a_thaw(cluster: Cluster) -> None:
    manifest_path = "/etc/kubernetes/manifests/kube-scheduler.yaml"
    components = (*cluster.control_plane, Component(role="kube-scheduler", manifest=manifest_path))
    node = replace(NODE, units={**RUNS, manifest_path: UnitState(manifest_path, "loaded", assert_failed=True)})
    findings = found(
        cluster.model_copy(update={"control_plane": components}), replace(WELL, nodes=dict.fromkeys("abc", node))
    )
    assert findings[0].message.startswith("the controllers stay stopped")
    assert all(str(each.advice).startswith("quorate thaw demo") for each in findings)


def test_restore_without_usable_kubeconfig_is_refused(cluster: Cluster) -> None:
    evidence = shut(cluster, change_state(WELL, kubeconfig=NoAnswer("/pki/admin.conf: No such file or directory")))[
        "no-kubeconfig"
    ]
    assert evidence == "the API servers could not be verified: /pki/admin.conf: No such file or directory"
    assert "no-kubeconfig" not in shut(cluster, WELL)


class TestKubelet:
    stopped = with_b(WELL, replace(NODE, units={**RUNS, KUBELET_UNIT: DOWN}))

    def test_restore_is_refused_with_stopped_kubelet(self, cluster: Cluster) -> None:
        evidence = shut(cluster, self.stopped)["kubelet-stopped"]
        assert "the kubelet of b does not run (kubelet.service is inactive, dead)" in evidence
        assert "systemctl start kubelet.service" in evidence
        assert "kubelet-stopped" not in shut(cluster, WELL)

    def test_stopped_kubelet_is_a_warning_in_healthy_cluster(self, cluster: Cluster) -> None:
        (finding,) = found(cluster, self.stopped)
        assert (finding.id, finding.level) == ("kubelet-stopped", "WARN")
        assert str(finding.advice).endswith("systemctl start kubelet.service")

    def test_stopped_kubelet_is_outage_cause_when_etcd_is_down(self, cluster: Cluster) -> None:
        silent = {name: NoAnswer("refused") for name in "abc"}
        first = found(cluster, replace(self.stopped, etcd=silent, reads={}))[0]
        assert (first.id, str(first.advice).endswith("systemctl start kubelet.service")) == (
            "cause-not-removed",
            True,
        )

    def test_probe_reports_kubelet_only_when_stopped(self) -> None:
        """A loop that polls a node pays for no more than it needs."""
        text = build_probe_script(Probe(pods=(ETCD,)))
        assert "pidof -s kubelet >/dev/null || { systemctl show --property" in text
        shown = "Id=kubelet.service\nLoadState=loaded\nActiveState=failed\nSubState=failed\nMainPID=0\n\n"
        assert parse_probe_output(f"pod\t{ETCD}\tthere\t\n{shown}").units[KUBELET_UNIT].state == "failed"


class TestDuplicateManifests:
    """A kubelet runs every file of its directory whose name does not begin with a dot."""

    def node(self, folder: Path, *copies: str, pod: str = "etcd", mount: str = DATA) -> NodeState:
        """What a node prints of its manifests."""
        spec = {
            "containers": [
                {"name": "etcd", "command": ["etcd"], "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
            ],
            "volumes": [{"name": "data", "hostPath": {"path": DATA}}],
        }
        text = json.dumps({"metadata": {"name": "etcd"}, "spec": spec})
        (folder / "etcd.yaml").write_text(text)
        for name in copies:
            (folder / name).write_text(text.replace('"name": "etcd"}', f'"name": "{pod}"}}', 1).replace(DATA, mount))
        command = ["sh", "-c", static_pods.build_manifest_script((f"{folder}/etcd.yaml",))]
        printed = subprocess.run(command, capture_output=True, text=True, check=False)
        return replace(NODE, programs=parse_probe_output(printed.stdout).programs)

    def settings(self, cluster: Cluster, folder: Path) -> Cluster:
        etcd = EtcdSettings(manifest=f"{folder}/etcd.yaml", data_dir=DATA)
        return cluster.model_copy(update={"etcd": etcd})

    @pytest.mark.parametrize("name", ["etcd.yaml.bak", "etcd.yaml~", "#etcd.yaml#", "old-etcd.json"])
    def test_second_manifest_of_static_pod_refuses_restore(self, cluster: Cluster, tmp_path: Path, name: str) -> None:
        settings = self.settings(cluster, tmp_path)
        seen = with_b(WELL, self.node(tmp_path, name))
        assert f"the kubelet of b would start {tmp_path}/{name}" in shut(settings, seen)["second-manifest"]
        assert "second-manifest" in {each.id for each in found(settings, seen)}
        request = OperationRequest("freeze-1", "demo", settings, Store(directory="/store"), "ann", NO_OPTIONS)
        with pytest.raises(Refusal, match="would start") as refused:
            freeze.plan_freeze(request, seen, {})
        on_node = shlex.split(" ".join(shlex.split(refused.value.next)))
        assert on_node[-4:] == ["mv", "-n", f"{tmp_path}/{name}", f"{tmp_path.parent}/"]

    def test_hidden_or_different_manifest_is_no_second_manifest(self, cluster: Cluster, tmp_path: Path) -> None:
        hidden = self.node(tmp_path, ".etcd.yaml.swp")
        other = self.node(tmp_path, "etcd-events.yaml", pod="etcd-events", mount="/var/lib/etcd-events")
        for node in (hidden, other):
            assert "second-manifest" not in shut(self.settings(cluster, tmp_path), with_b(WELL, node))


class TestCertificates:
    def certified(self, days: float) -> ClusterState:
        """Of the API server of b; etcd's own are all right."""
        node = replace(NODE, signs=NodeDiagnostics(control_plane=frozenset({CLIENT})))
        ends = Certificate("CN=kube-apiserver-etcd-client", NOW - 300 * DAY, NOW + days * DAY)
        return replace(with_b(WELL, node), certificates={"b": {CLIENT: (ends,)}})

    def test_expired_control_plane_certificate_refuses_restore(self, cluster: Cluster) -> None:
        seen = self.certified(-1)
        (finding,) = found(cluster, seen)
        assert (finding.id, finding.level) == ("control-plane-certificate", "FAIL")
        assert finding.message == f"b: {CLIENT} expired 1.0 days ago"
        assert "kubeadm certs renew all" in str(finding.advice)
        assert shut(cluster, seen)["control-plane-certificate"] == finding.message
        assert "cause-not-removed" not in shut(cluster, seen)  # it keeps no etcd down

    def test_expired_client_certificate_for_etcd_is_renewed_by_quorate(self, cluster: Cluster) -> None:
        seen = self.certified(-1)
        node = seen.reachable["b"]
        api = next(each.process for each in cluster.control_plane if each.role == "kube-apiserver")
        told = {"etcd-certfile": CLIENT, "etcd-keyfile": "/k/client.key"}
        units = {**node.units, api: replace(node.units[api], merged_flags=told, folder="/")}
        (finding,) = found(cluster, replace(seen, nodes={**seen.nodes, "b": replace(node, units=units)}))
        assert str(finding.advice) == "quorate rotate-certificates demo"

    def test_control_plane_certificate_that_expires_soon_is_only_a_warning(self, cluster: Cluster) -> None:
        seen = self.certified(2)
        (finding,) = found(cluster, seen)
        assert (finding.level, finding.message) == ("WARN", f"b: {CLIENT} expires in 2.0 days")
        assert "control-plane-certificate" not in shut(cluster, seen)

    def test_valid_control_plane_certificate_gives_no_finding(self, cluster: Cluster) -> None:
        assert found(cluster, self.certified(100)) == ()
