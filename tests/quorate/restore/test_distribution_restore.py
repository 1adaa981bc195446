"""The rules that stop, start and restore a server of K3s, on probe outputs recorded from a real one."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from pydantic import TypeAdapter

from quorate.cluster.data_source import STREAM, MemberSource
from quorate.cluster.state import NOT_ASKED, PASSED, Answer, ClusterState, Passed
from quorate.common.advice import advise
from quorate.common.converge import Receipt, RemainingActs, Wait
from quorate.common.errors import BadInput, DidNotConverge, NoAnswer, Refusal
from quorate.diagnosis.recovery_sources import FOUND_FILE_OPTION, UNKNOWN_LOSS
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, Plan
from quorate.engine.recovery_option import build_restore_option
from quorate.etcd.data_loss import RestoreSource
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.stores import Store
from quorate.node.distributions.start_checks import StartFindings
from quorate.node.facts.probe import NodeState, PathState, parse_probe_output
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.node.supervision.distribution_unit import K3sUnit
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_process
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command
from quorate.restore.distributions import SERVER_GATES
from quorate.restore.durations import measure_restore
from quorate.restore.freeze import is_awaiting_data
from quorate.restore.node_plans import build_etcd_process
from quorate.restore.runbook import plan_restore
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.demo_plans import plan_from_member
from tests.support.repository import ROOT
from tests.support.state_changes import build_state
from worker.service.operations.plans import choose_next_command

SAMPLES = ROOT / "tests/quorate/samples/k3s-unit"
DATA_DIR = "/var/lib/rancher/k3s/server/db/etcd"
UNIT = K3sUnit("etcd", "k3s.service", (2379, 2380), 0.1)
INVENTORY = """\
apiVersion: quorate/v1
state_dir: /state
stores: {here: {directory: /store}}
clusters:
  demo:
    distribution: k3s
    ssh: {user: quorate, identity: agent, known_hosts: /known_hosts}
    etcd: {data_dir: /var/lib/rancher/k3s/server/db/etcd}
    members:
      - {name: a, host: 10.0.0.1, peer_urls: ["https://10.0.0.1:2380"], client_urls: ["https://10.0.0.1:2379"]}
    kubernetes: {kubeconfig: "file:/kubeconfig", api_urls: ["https://10.0.0.1:6443"]}
    backup: {store: here}
"""


def read_sample(state: str) -> NodeState:
    return parse_probe_output((SAMPLES / f"{state}.txt").read_text())


def parse_cluster(old: str = "", new: str = "") -> Cluster:
    return parse_inventory(INVENTORY.replace(old, new), "quorate.yaml").clusters["demo"]


def make_plan(settings: Cluster, findings=NOT_ASKED) -> Plan:
    request = OperationRequest("restore-1", "demo", settings, Store(directory="/store"), "ann", RestoreOptions())
    seen = build_state(nodes={"a": read_sample("running")}, etcd={}, manifests=(manifest(),), bootstrap=findings)
    return plan_restore(request, seen)


def format_acts(acts: RemainingActs[Command]) -> str:
    assert not isinstance(acts, Wait)
    return "\n".join(f"{' '.join(each.argv)} {each.stdin}" for each in acts)


@pytest.mark.parametrize(
    ("name", "kind"),
    [("k3s.service", K3sUnit), ("k3s-edge.service", K3sUnit), ("k3s-agent.service", SystemdUnit),
     ("k3s-etcd.service", SystemdUnit)],
)  # fmt: skip
def test_only_units_of_servers_are_of_the_k3s_kind_also_in_a_payload(name: str, kind: type) -> None:
    adapter: TypeAdapter[SupervisedProcess] = TypeAdapter(SupervisedProcess)
    assert type(adapter.validate_json(adapter.dump_json(get_process(name)))) is kind


def test_inventory_without_a_unit_gets_that_of_its_distribution() -> None:
    assert parse_cluster().etcd.process == "k3s.service"


def test_runbook_that_stays_the_distributions_is_refused_with_its_command() -> None:
    with pytest.raises(Refusal, match="k3s certificate rotate"):
        parse_cluster().check_managed("demo", "rotate-certificates")


def test_unit_that_is_not_the_distributions_is_refused() -> None:
    with pytest.raises(Refusal, match=r"set etcd\.unit"):
        parse_cluster("etcd: {", "etcd: {unit: kube.service, ").check_managed("demo", "restore")


def test_unit_of_k3s_is_refused_if_the_inventory_names_no_distribution() -> None:
    settings = parse_cluster().model_copy(update={"distribution": None})
    with pytest.raises(Refusal, match="write `distribution: k3s`"):
        settings.check_managed("demo", "restore")


def test_undo_does_not_start_a_server_whose_data_is_deleted() -> None:
    settings, running = parse_cluster(), read_sample("running")
    states = [
        build_etcd_process(settings, settings.members[0], node, quorum=True).before
        for node in (running, replace(running, paths={}))
    ]
    assert states == ["active", "inactive"]


def test_fence_and_fault_kill_only_the_main_process() -> None:
    barred = read_sample("barred")
    for acts in (UNIT.fence(barred, 0.0), UNIT.interrupt(barred, 0.0, kill=True)):
        text = format_acts(acts)
        assert text.count("systemctl kill") == text.count("systemctl kill --kill-who=main") == 1
    assert "KillMode=process" in format_acts(UNIT.fence(read_sample("running"), 0.0))


def test_stopped_server_is_fenced_although_its_pods_run() -> None:
    assert UNIT.fence(read_sample("frozen"), 0.0) == ()


def test_start_does_not_block_and_ends_when_etcd_listens() -> None:
    assert "systemctl start --no-block k3s.service" in format_acts(UNIT.start(read_sample("frozen"), 0.0))
    assert UNIT.start(read_sample("starting"), 0.0) == ()


def test_undo_waits_until_the_server_is_ready_again() -> None:
    assert isinstance(UNIT.resume(read_sample("starting"), 0.0), Wait)
    assert UNIT.resume(read_sample("running"), 0.0) == ()


def test_start_fails_if_the_server_keeps_ending() -> None:
    assert isinstance(UNIT.start(read_sample("failing"), 1.0), Wait)
    with pytest.raises(DidNotConverge, match="ends again and again"):
        UNIT.start(read_sample("failing"), 30.0)


@pytest.mark.parametrize("name", ["a-0123abcd", ""])
def test_staged_data_keeps_the_members_name_or_gets_one(name: str, tmp_path: Path) -> None:
    live, built = tmp_path / "live", tmp_path / "built"
    built.mkdir()
    if name:
        live.mkdir()
        (live / "name").write_text(name)
    for command in UNIT.build_staging_commands(str(live), str(built)):
        subprocess.run(command.argv, check=True)
    staged = (built / "name").read_text()
    assert staged == name if name else len(staged.rpartition("-")[2]) == 8


def test_plan_verifies_kubernetes_without_steps_for_a_control_plane() -> None:
    plan = make_plan(parse_cluster())
    keys = [step.key for step in plan.chosen.steps]
    assert keys[keys.index("start") :][:4] == ["start", "verify", "admit", "verify-api"]
    assert not {"fence-api", "start-api", "kubelets", "record"} & set(keys)
    assert not any("kube-apiserver" in each for each in plan.afterwards)
    assert any("does not undo" in each for each in plan.losses)


def test_plan_closes_the_api_and_the_way_to_a_load_balancer() -> None:
    plan = make_plan(parse_cluster(), StartFindings("k3s", join_ports=(443,)))
    (share,) = plan.chosen.shares
    assert any("port 443 of another machine" in each for each in plan.losses)
    assert {2379, 6443} <= set(share.clients.ports)
    rules = format_acts(share.clients.close(read_sample("running"), 0.0))
    assert 'oifname != "lo" tcp dport { 6443, 443 } tcp flags & (syn|ack) == syn reject' in rules
    assert 'oifname "lo" meta skuid != 0 tcp dport { 6443 } tcp flags & (syn|ack) == syn reject' in rules
    assert share.peers
    assert (share.peers.ports, share.peers.metrics_port) == ((2380,), 2381)


@pytest.mark.parametrize(("gate", "is_overridable"), [(rule.id, rule.is_overridable) for rule in SERVER_GATES])
def test_finding_about_the_start_of_a_server_refuses_the_restore(gate: str, is_overridable: bool) -> None:
    plan = make_plan(parse_cluster(), StartFindings("k3s", {gate: "the server would not start"}))
    assert Gate(gate, "the server would not start", is_overridable) in plan.refusals


def test_damage_that_the_plan_has_read_refuses_and_leads_to_the_next_source() -> None:
    plan = make_plan(parse_cluster(), StartFindings("k3s", damage="the data of a is damaged"))
    gate = Gate("source-damaged", "the data of a is damaged", overridable=True)
    assert gate in plan.refusals
    way = build_restore_option(FOUND_FILE_OPTION, "", RestoreSource("", UNKNOWN_LOSS), advise("restore", "demo"), "a")
    from_member = replace(plan_from_member(), refusals=(gate,), ways=(way,))
    assert choose_next_command(from_member, advise("restore")).advice == way.advice


def test_plan_swaps_the_directory_of_another_data_dir() -> None:
    (share,) = make_plan(parse_cluster("/var/lib/rancher/k3s", "/srv/k3s")).chosen.shares
    assert share.get_data_dir("restore-1").kept == "/srv/k3s/server/db/etcd.before-restore-1"


def test_plan_without_kubernetes_says_that_it_is_not_verified() -> None:
    plan = make_plan(parse_cluster().model_copy(update={"kubernetes": None}))
    assert "verify-api" not in [step.key for step in plan.chosen.steps]
    assert any("Kubernetes is not verified" in each for each in plan.afterwards)


def test_servers_without_etcd_are_refused() -> None:
    servers = "kubernetes: {api_servers: [{name: d, host: 10.0.0.4, unit: k3s.service}], "
    with pytest.raises(Refusal, match=r"servers without etcd \(d\)"):
        make_plan(parse_cluster("kubernetes: {", servers))


def test_replay_needs_etcd_from_the_daemons_machine() -> None:
    settings, node = parse_cluster("etcd: {", "etcd: {programs: /opt/etcd, "), read_sample("frozen")
    unit = replace(node.units["k3s.service"], merged_flags={"client-transport-security.cert-file": "/tls/server.crt"})
    node = replace(node, units={"k3s.service": unit})
    assert build_temporary_etcd(settings, settings.members[0], node).release == "/opt/etcd"
    with pytest.raises(BadInput, match=r"none of its version from etcd\.programs or the store"):
        build_temporary_etcd(parse_cluster(), settings.members[0], node)


@pytest.mark.parametrize(
    ("printed", "reason"),
    [
        ("etcd Version: 3.5.21", "has version 3.5.21, but the data of a needs etcd 3.6"),
        ("etcd Version: 3.7.0", "has version 3.7.0"),
        ("sh: etcd: Exec format error", "does not run on a: sh: etcd: Exec format error"),
    ],
)
def test_replay_takes_only_an_etcd_with_the_minor_version_of_the_data(printed: str, reason: str) -> None:
    settings, node = parse_cluster("etcd: {", "etcd: {programs: /opt/etcd, "), read_sample("frozen")
    unit = replace(node.units["k3s.service"], merged_flags={"client-transport-security.cert-file": "/tls/server.crt"})
    node = replace(node, units={"k3s.service": unit}, tools={settings.etcd.restore_tool: "3.6.7"})
    scratch = build_temporary_etcd(settings, settings.members[0], node)
    scratch.check_version("etcd Version: 3.6.14\nGit SHA: none\n")
    with pytest.raises(Refusal, match=reason):
        scratch.check_version(printed)


def test_replay_is_refused_if_the_copy_would_be_served_without_tls() -> None:
    settings = parse_cluster("etcd: {", "etcd: {programs: /opt/etcd, ")
    with pytest.raises(BadInput, match="without TLS"):
        build_temporary_etcd(settings, settings.members[0], read_sample("frozen"))


def plan_from_survivor(etcd: EtcdStatus | NoAnswer, etcd_program: Answer[Passed]) -> Plan:
    settings, node = parse_cluster("etcd: {", "etcd: {programs: /opt/etcd, "), read_sample("running")
    unit = replace(node.units["k3s.service"], merged_flags={"client-transport-security.cert-file": "/tls/server.crt"})
    paths = {**node.paths, f"{DATA_DIR}/member/snap/db": PathState("regular file", "root:root", "600", "1", 4096)}
    node = replace(node, units={"k3s.service": unit}, paths=paths, tools={settings.etcd.restore_tool: "3.6.7"})
    log = LogPosition(etcd_status().cluster_id, "a1", term=5, index=950, commit=950)
    seen = build_state(nodes={"a": node}, etcd={"a": etcd}, disks={"a": log})
    seen = replace(seen, restore=replace(seen.restore, etcd_program=etcd_program))
    options = RestoreOptions(from_member="a")
    return plan_restore(OperationRequest("restore-1", "demo", settings, Store(directory="/s"), "ann", options), seen)


def test_survivor_has_the_same_plan_before_and_after_it_ends() -> None:
    answering, ended = (plan_from_survivor(each, PASSED) for each in (etcd_status(leader=""), NoAnswer("refused")))
    assert [step.key for step in answering.chosen.steps][2:5] == ["stop-source", "replay", "take"]
    assert answering.chosen.digest() == ended.chosen.digest()


def test_survivor_is_streamed_with_a_warning_if_no_etcd_can_replay_it() -> None:
    plan = plan_from_survivor(etcd_status(leader=""), NoAnswer("no such program"))
    assert plan.chosen.source == MemberSource("a", STREAM)
    assert "the restore is undone" in str(plan.losses)


def test_thaw_passes_by_a_server_without_data() -> None:
    frozen = read_sample("frozen")
    wiped = replace(frozen, paths={path: each for path, each in frozen.paths.items() if DATA_DIR not in path})
    seen = ClusterState(nodes={"a": frozen, "b": wiped}, etcd={})
    assert [is_awaiting_data(parse_cluster(), seen, name) for name in "ab"] == [False, True]


def test_result_names_the_agents_unit_and_warns_of_deleting_a_living_server() -> None:
    facts = {"workers": "w1", "retired": "c", "distribution": "k3s"}
    measured = measure_restore({"verify-api": [Receipt(facts=facts)]})
    restart, password, deletion = measured.findings
    assert measured.hints == (restart, password)
    assert "delete secret NODE.node-password.k3s" in password
    assert "`systemctl restart k3s-agent.service`" in restart
    assert "Keep the Node of a server that has joined again" in deletion
