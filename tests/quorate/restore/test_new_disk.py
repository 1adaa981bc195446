"""A node of kubeadm's shape with a new disk: one piece of advice leads to the next, and nothing starts too early."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from quorate.backup.catalogue import Manifest, ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import OperationRequest
from quorate.engine.options import NO_OPTIONS, LayOptions, ReplacementOptions
from quorate.engine.plan import Plan
from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.inventory.machines import Component, EtcdSettings, Kubernetes
from quorate.inventory.models import Cluster
from quorate.node.facts.diagnostics import NodeDiagnostics, SecretFile
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.restore import lay, replace_member, thaw
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.daemon.request_changes import change_request
from tests.support.state_changes import build_state

FOLDER, DATA = "/etc/kubernetes/manifests", "/var/lib/etcd"
ETCD, API = f"{FOLDER}/etcd.yaml", f"{FOLDER}/kube-apiserver.yaml"
FENCED = {each: f"/etc/kubernetes/{Path(each).name}.quorate-fenced" for each in (ETCD, API)}
CERT = "/etc/kubernetes/pki/etcd/server.crt"
FILE = PathState("regular file", "root:root", "600", "1", 1)
DB = {f"{DATA}/member/snap/db": FILE}
RUNS = {each: UnitState(each, "loaded", "active", "running") for each in (ETCD, API)}
ASIDE = {each: UnitState(each, "loaded", "inactive", assert_failed=True) for each in (ETCD, API)}
NODE = NodeState(now=BACKUP_TIME.timestamp(), machine="m", units=RUNS, paths=DB, spaces={DATA: 10**12})
BARE = replace(NODE, units={each: UnitState(each) for each in RUNS}, paths={})
LAID = replace(NODE, units=ASIDE, paths=dict.fromkeys(FENCED.values(), FILE))
JOINED = replace(NODE, units={ETCD: RUNS[ETCD], API: ASIDE[API]})


def bundled(*files: str, minutes: int = 0) -> Manifest:
    """A backup whose bundle has these files of node b."""
    whole = manifest()
    sums = {"sha256": "0" * 64, "stored_sha256": "1" * 64}
    bundle = ManifestBundle(key="b", size_bytes=1, stored_bytes=1, files=dict.fromkeys(files, ("b",)), **sums)
    later = {"id": f"{whole.id}{minutes}", "created_at": BACKUP_TIME + timedelta(minutes=minutes)}
    return whole.model_copy(update={"bundle": bundle, **later})


WHOLE = bundled(ETCD, API, CERT)


def seen(node: NodeState, *manifests: Manifest, answers: bool = False) -> ClusterState:
    """Node b as it is, while the others serve."""
    urls = {name: f"https://127.0.0.{number}:2380" for number, name in enumerate("abc", 1)}
    rows = tuple(ListedMember(name, name, (url,), ()) for name, url in urls.items())
    etcd: dict[str, EtcdStatus | NoAnswer] = {name: etcd_status(name, members=rows, leader="a") for name in "abc"}
    return build_state(
        nodes={"a": NODE, "b": node, "c": NODE},
        etcd=etcd if answers else {**etcd, "b": NoAnswer("connection refused")},
        reads=dict.fromkeys("abc" if answers else "ac", 41),
        manifests=manifests or (WHOLE,),
    )


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    settings = inventory(tmp_path).clusters["demo"]
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=("https://127.0.0.1:6443",))
    etcd = EtcdSettings(manifest=ETCD, data_dir=DATA)
    control = (Component(role="kube-apiserver", manifest=API),)
    return settings.model_copy(update={"etcd": etcd, "control_plane": control, "kubernetes": kubernetes})


@pytest.fixture
def request_(cluster: Cluster, tmp_path: Path) -> OperationRequest:
    store = inventory(tmp_path).stores["here"]
    return OperationRequest("lay-1", "demo", cluster, store, "ann", LayOptions(member="b"))


def advised(cluster: Cluster, whole: ClusterState) -> Finding:
    """The most urgent finding, with which the screen ends."""
    return collect_findings(DiagnosisContext("demo", cluster, whole, BACKUP_TIME))[0]


def planned(request_: OperationRequest, node: NodeState, there: NodeState | None = None) -> Plan:
    return lay.plan_lay(request_, seen(node), WHOLE, there or NodeState(paths=dict.fromkeys(("/etc",), FILE)))


class TestAdvice:
    @pytest.mark.parametrize("answers", [False, True])
    def test_advice_for_a_new_host_key_is_to_compare_the_keys(self, cluster: Cluster, answers: bool) -> None:
        whole = seen(NoAnswer("another key", "host-key-changed"), answers=answers)
        assert advised(cluster, whole).advice.format_command() == "quorate hosts ls demo"

    def test_advice_for_lost_files_is_lay(self, cluster: Cluster) -> None:
        """A kubelet without its kubeconfig does not start: that too comes of the files."""
        dead = UnitState(KUBELET_UNIT, "loaded", "activating", "auto-restart")
        for node in (BARE, replace(BARE, units={**BARE.units, KUBELET_UNIT: dead})):
            finding = advised(cluster, seen(node))
            assert (finding.id, str(finding.advice)) == ("member-lost", "quorate lay demo --node b")
            assert f"{ETCD}, {API} are missing" in finding.ways[0].what

    def test_advice_for_lost_etcd_certificates_is_lay(self, cluster: Cluster) -> None:
        node = replace(
            NODE, units={**RUNS, ETCD: replace(RUNS[ETCD], state="activating")}, signs=NodeDiagnostics(absent=(CERT,))
        )
        assert str(advised(cluster, seen(node)).advice) == "quorate lay demo --node b"
        assert f"ls -l {CERT}" in str(advised(cluster, seen(node, manifest())).advice)

    def test_advice_without_bundle_names_page_on_replacement(self, cluster: Cluster) -> None:
        assert str(advised(cluster, seen(BARE, manifest())).advice) == "quorate page replace-member"

    def test_advice_for_lost_files_precedes_lost_quorum(self, cluster: Cluster) -> None:
        silent: dict[str, EtcdStatus | NoAnswer] = {name: NoAnswer("connection refused") for name in "abc"}
        stopped = replace(NODE, units={each: UnitState(each, "loaded", "inactive") for each in RUNS})
        whole = replace(seen(BARE), nodes={"a": stopped, "b": BARE, "c": stopped}, etcd=silent, reads={})
        assert str(advised(cluster, whole).advice) == "quorate lay demo --node b"

    def test_advice_for_lost_control_plane_keys_precedes_restore(self, cluster: Cluster) -> None:
        """Which would be refused: the nodes' keys differ."""
        down = {**RUNS, ETCD: replace(RUNS[ETCD], state="failed")}
        lost = replace(
            NODE, units=down, paths={}, signs=NodeDiagnostics(keys=(SecretFile("service-account-key-file", CERT),))
        )
        whole = seen(lost)
        silent = {**whole.etcd, "a": NoAnswer("connection refused")}
        gone = replace(whole, nodes={**whole.nodes, "a": replace(NODE, units=down, paths={})}, etcd=silent, reads={})
        finding = advised(cluster, gone)
        assert [way.id for way in finding.ways] == ["lay", "from-member", "backup"]
        assert str(finding.advice) == "quorate lay demo --node b"

    def test_advice_after_lay_is_replace_member_not_thaw(self, cluster: Cluster) -> None:
        findings = collect_findings(DiagnosisContext("demo", cluster, seen(LAID), BACKUP_TIME))
        assert {str(each.advice) for each in findings} == {"quorate replace-member demo b"}
        with pytest.raises(Refusal, match="no node of demo is frozen"):
            thaw.plan_thaw(
                OperationRequest("thaw-1", "demo", cluster, None, "ann", NO_OPTIONS),  # type: ignore[arg-type]
                seen(LAID),
                {},
            )

    def test_advice_for_manifest_moved_aside_is_to_put_it_back(self, cluster: Cluster) -> None:
        """Also while its kubelet keeps what is left of the pod."""
        kept = {**JOINED.units, API: replace(ASIDE[API], state="deactivating")}
        for node in (JOINED, replace(JOINED, units=kept)):
            (finding,) = collect_findings(DiagnosisContext("demo", cluster, seen(node, answers=True), BACKUP_TIME))
            why = "its manifest was moved out of the kubelet's directory"
            assert finding.message == f"kube-apiserver on b cannot start: {why}"
            assert str(finding.advice).endswith(f"sudo mv {FENCED[API]} {API}")

    def test_advice_for_lost_control_plane_manifest_is_lay(self, cluster: Cluster) -> None:
        node = replace(NODE, units={**RUNS, API: UnitState(API)})
        (finding,) = collect_findings(DiagnosisContext("demo", cluster, seen(node, answers=True), BACKUP_TIME))
        assert (finding.id, str(finding.advice)) == ("control-plane", "quorate lay demo --node b")

    def test_advice_for_failing_api_server_without_keys_is_lay(self, cluster: Cluster) -> None:
        up = {**RUNS, API: UnitState(API, "loaded", "activating", "auto-restart")}
        node = replace(NODE, units=up, signs=NodeDiagnostics(keys=(SecretFile("service-account-key-file", CERT),)))
        (finding,) = collect_findings(DiagnosisContext("demo", cluster, seen(node, answers=True), BACKUP_TIME))
        assert str(finding.advice) == "quorate lay demo --node b"

    def test_advice_for_lost_keys_of_running_api_server_is_lay(self, cluster: Cluster) -> None:
        node = replace(NODE, signs=NodeDiagnostics(keys=(SecretFile("service-account-key-file", CERT),)))
        (finding,) = collect_findings(DiagnosisContext("demo", cluster, seen(node, answers=True), BACKUP_TIME))
        assert (finding.level, str(finding.advice)) == ("WARN", "quorate lay demo --node b")
        assert finding.message == "b has lost files that its control plane needs"
        assert collect_findings(DiagnosisContext("demo", cluster, seen(NODE, answers=True), BACKUP_TIME)) == ()


class TestLaying:
    def test_lay_on_node_without_data_starts_nothing_and_names_replacement(self, request_: OperationRequest) -> None:
        plan = planned(request_, BARE)
        assert [step.key for step in plan.chosen.steps] == ["claim", "lay", "settle", "release"]
        assert plan.afterwards == ("b has no etcd data: a replace-member provides it and starts the control plane",)
        assert str(lay.advise_after_lay(plan)) == "quorate replace-member demo b"

    def test_lay_creates_manifest_directory_of_kubelet(self, request_: OperationRequest) -> None:
        (share,) = planned(request_, BARE).chosen.shares
        assert {at for at, _ in share.lays} == {CERT, *FENCED.values()}
        assert FOLDER in share.makes

    def test_lay_on_node_with_data_starts_etcd_before_api_server(self, request_: OperationRequest) -> None:
        plan = planned(request_, replace(BARE, paths=DB))
        keys = ["claim", "lay", "start", "start-api", "ready", "settle", "release"]
        assert ([step.key for step in plan.chosen.steps], plan.afterwards, str(lay.advise_after_lay(plan))) == (
            keys,
            (),
            "",
        )

    def test_lay_can_be_repeated_while_manifests_are_moved_aside(self, request_: OperationRequest) -> None:
        there = NodeState(paths=dict.fromkeys(FENCED.values(), FILE))
        (share,) = planned(request_, LAID, there).chosen.shares
        assert share.lays == ((CERT, CERT),)

    def test_lay_ignores_later_bundle_with_fewer_files(self, request_: OperationRequest) -> None:
        since = bundled("/var/lib/kubelet/config.yaml", minutes=15)
        assert lay.choose_bundle_backup(request_, seen(BARE, WHOLE, since)) == WHOLE
        assert lay.choose_bundle_backup(request_, seen(NODE, WHOLE, since)) == since
        sound = seen(NODE, WHOLE, since)
        damaged = replace(sound, listing=replace(sound.backups, damaged_bundles=frozenset({since.id})))
        assert lay.choose_bundle_backup(request_, damaged) == WHOLE

    def test_lay_offers_rollback_until_temporary_names_are_removed(self, request_: OperationRequest) -> None:
        plan = planned(request_, replace(BARE, paths=DB))
        final = {step.key: plan.is_final(step) for step in plan.chosen.steps}
        assert [key for key, each in final.items() if each] == ["settle", "release"]


class TestReplacing:
    def plan(self, request_: OperationRequest, node: NodeState, **changes: Any) -> Plan:
        asked = change_request(
            replace(request_, operation="replace-member-1", options=ReplacementOptions("b")), **changes
        )
        return replace_member.plan_replace_member(asked, seen(node), {})

    def test_replacement_starts_control_plane_that_lay_left_stopped(self, request_: OperationRequest) -> None:
        plan = self.plan(request_, LAID)
        keys = [step.key for step in plan.chosen.steps]
        assert "fence-api" not in keys
        assert keys.index("start-api") > keys.index("verify")
        control = {share.member: [unit.unit for unit in share.control] for share in plan.chosen.shares}
        assert control == {"a": [], "b": [API], "c": []}

    def test_replacement_starts_no_other_control_plane(self, request_: OperationRequest) -> None:
        for node in (BARE, replace(NODE, paths={}), replace(LAID, paths=DB)):
            assert "start-api" not in [step.key for step in self.plan(request_, node).chosen.steps]


def test_files_for_another_address_are_not_laid_and_the_advice_is_a_migration(cluster, request_):
    backup = WHOLE.model_copy(update={"flags": {"b": {"listen-peer-urls": "https://10.0.0.13:2380"}}})
    state = seen(replace(BARE, signs=NodeDiagnostics(addresses=frozenset({"10.0.0.15", "127.0.0.2"}))), backup)
    assert str(advised(cluster, state).advice.then) == "quorate migrate demo --remove b"
    with pytest.raises(Refusal, match=r"are made for 10\.0\.0\.13"):
        lay.plan_lay(request_, state, backup, NodeState())


def test_pods_of_a_virtual_ip_start_after_their_files_and_other_pods_are_named(request_):
    virtual_ip, other = (f"{Path(ETCD).parent}/{name}.yaml" for name in ("kube-vip", "kms"))
    backup = bundled(ETCD, API, virtual_ip, other, "/etc/kubernetes/super-admin.conf")
    plan = lay.plan_lay(request_, seen(BARE), backup, NodeState())
    assert plan.chosen.shares[0].lays[-1] == (virtual_ip, virtual_ip)
    assert [each.split()[0] for each in plan.changes] == [other]


def test_lay_names_the_key_of_an_authority_only_if_the_backup_lacks_it(request_):
    certificate, key = "/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/pki/ca.key"
    (note,) = lay.plan_lay(request_, seen(BARE), bundled(ETCD, certificate), NodeState()).changes
    assert note.startswith(f"copy {key} ")
    assert lay.plan_lay(request_, seen(BARE), bundled(ETCD, certificate, key), NodeState()).changes == ()


def test_remedy_for_a_dead_node_of_kubeadm_asks_for_its_address(cluster):
    remedy = advised(cluster, seen(NoAnswer("no route to host"))).remedy
    assert "has its address and its files" in remedy.advice.comment
