"""`init` and the diagnosis on K3s, from the recorded answers of a real server."""

import json
from dataclasses import replace

import pytest

from quorate.backup.catalogue import ManifestBundle
from quorate.cluster.discovery.credential_files import DraftValue, build_kubeconfig_value, list_tls_copies
from quorate.cluster.discovery.installation import list_server_units, read_k0s_installation, read_server_installation
from quorate.cluster.discovery.inventory_draft import DraftInput, draft_inventory
from quorate.cluster.discovery.node_survey import VisitedNode, build_second_probe
from quorate.common.advice import Advice, advise
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.refused_advice import replace_refused_advice
from quorate.diagnosis.rules import collect_advice, collect_findings
from quorate.etcd.members import EtcdStatus, ListedMember, build_etcd_target, rename_members
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import format_inventory
from quorate.node.distributions.server_settings import Setting
from quorate.node.distributions.server_state import read_server_state
from quorate.node.facts.probe import NodeState, PathState, UnitState, parse_probe_output
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import SSH
from tests.support.cluster.distribution_clusters import build_inventory
from tests.support.node.visited_nodes import listed_status, node_address, unreachable_node
from tests.support.repository import ROOT
from tests.support.state_changes import build_state, change_state

ANSWERS = json.loads((ROOT / "tests/support/k3s_server_answers.json").read_text())
ROWS = tuple(
    ListedMember(each["id"], each["name"], tuple(each["peer_urls"]), tuple(each["client_urls"]))
    for each in sorted(ANSWERS["status"]["members"], key=lambda each: each["name"])
)
STATUS = EtcdStatus(**{**ANSWERS["status"], "errors": (), "alarms": (), "members": ROWS})
NAMES = ("k3s-1", "k3s-2", "k3s-3")
PATH = PathState("directory", "root:root", "700", "1", 4096)


def visit_server(number: int, settings: dict[str, str] | None = None) -> VisitedNode:
    """Visit a server as `init` does. `settings` are added to those that were recorded."""
    ((usual, unit),) = list_server_units(parse_probe_output(ANSWERS["units"]), "")
    outputs = iter(ANSWERS["server"])
    server = read_server_state(lambda _: next(outputs).encode(), unit.unit, usual.id)
    values = {**server.settings.values, **{name: Setting(value) for name, value in (settings or {}).items()}}
    installed = read_server_installation(
        usual, unit.unit, replace(server, settings=replace(server.settings, values=values))
    )
    status = replace(STATUS, member_id=ROWS[number - 1].id, members=installed.remove_random_endings(ROWS))
    met = VisitedNode(f"172.30.101.1{number}", parse_probe_output(ANSWERS["first"]), status, installed=installed)
    if not settings:
        return met
    assert set(installed.paths) <= set(build_second_probe(met).paths)
    return replace(met, seen=NodeState(paths=dict.fromkeys(installed.paths, PATH)))


def draft_cluster(*met: VisitedNode) -> Cluster:
    keys = (DraftValue("file:/ca"), DraftValue("file:/cert"), DraftValue("file:/key"))
    kubeconfig = build_kubeconfig_value(met, "/pki", fetched=True)
    draft = draft_inventory(DraftInput(DraftValue("demo"), "/state", "/store", SSH, keys, kubeconfig), met)
    return parse_inventory(format_inventory(draft.entries), "quorate.yaml").clusters["demo"]


def test_init_drafts_unit_bundle_api_servers_and_stable_names() -> None:
    met = tuple(map(visit_server, (1, 2, 3)))
    cluster = draft_cluster(*met)
    assert (cluster.etcd.unit, cluster.control_plane, cluster.backup.bundle is not None) == ("k3s.service", (), True)
    assert tuple(each.name for each in cluster.members) == NAMES
    assert cluster.kubernetes
    assert cluster.kubernetes.api_urls == tuple(f"https://172.30.101.1{number}:6443" for number in (1, 2, 3))
    assert "/etc/rancher/k3s/k3s.yaml" in build_kubeconfig_value(met, "/pki", fetched=True).source


def test_init_follows_another_directory_and_port_and_skips_a_server_without_api() -> None:
    settings = {"data-dir": "/srv/k3s/", "https-listen-port": "7443"}
    met = (
        visit_server(1, settings),
        visit_server(2, settings),
        visit_server(3, {**settings, "disable-apiserver": "true"}),
    )
    cluster = draft_cluster(*met)
    assert cluster.etcd.data_dir == "/srv/k3s/server/db/etcd"
    assert list_tls_copies(met)[0].path == "/srv/k3s/server/tls/etcd/server-ca.crt"
    assert cluster.kubernetes
    assert cluster.kubernetes.api_urls == ("https://172.30.101.11:7443", "https://172.30.101.12:7443")


def test_init_reaches_the_members_of_k0s_through_ssh_also_one_that_is_away() -> None:
    unit = UnitState("k0scontroller.service", argv=("/usr/local/bin/k0s", "controller", "--data-dir=/srv/k0s"))
    installed = read_k0s_installation(DISTRIBUTION_BY_ID["k0s"], unit, lambda _: b"")
    status, local = listed_status("a", "ab"), ("https://127.0.0.1:2379",)
    status = replace(status, members=tuple(replace(each, client_urls=local) for each in status.members))
    node = NodeState(paths=dict.fromkeys(installed.paths, PATH))
    cluster = draft_cluster(VisitedNode(node_address("a"), node, status, installed=installed), unreachable_node("b"))
    assert (cluster.ssh.forward, cluster.etcd.data_dir) == (True, "/srv/k0s/etcd")
    assert [each.client_urls for each in cluster.members] == [local, local]


def test_member_that_joined_again_keeps_its_name_and_one_that_never_started_has_none() -> None:
    cluster = draft_cluster(*map(visit_server, (1, 2, 3)))
    target = build_etcd_target(cluster, cluster.members[0])
    stranger = ListedMember("9", "k3s-9-0a0b0c0d", ("https://172.30.101.19:2380",), ())
    rows = rename_members(
        (replace(ROWS[0], name="k3s-1-00000000"), replace(ROWS[1], name=""), stranger), target.member_names
    )
    assert [(each.name, each.own_name) for each in rows] == [
        ("k3s-1", "k3s-1-00000000"),
        ("", ""),
        (stranger.name, ""),
    ]
    assert target.metrics
    assert (
        target.metrics.url in parse_probe_output(ANSWERS["survey"]).units["k3s.service"].flags["listen-metrics-urls"]
    )


def test_unit_has_the_flags_of_etcd_and_not_the_token_among_its_arguments() -> None:
    output = ANSWERS["survey"].replace("k3s server ;", "k3s server --token=hidden ;")
    assert "--token=hidden" in output
    node = parse_probe_output(output)
    assert (node.units["k3s.service"].flags["election-timeout"], "hidden" in str(node)) == ("5000", False)


def diagnose_servers(**silent: NodeState) -> DiagnosisContext:
    met = tuple(map(visit_server, (1, 2, 3)))
    nodes: dict[str, NodeState | NoAnswer] = {
        name: silent.get(name, parse_probe_output(ANSWERS["survey"])) for name in NAMES
    }
    seen = build_state(
        nodes=nodes,
        etcd={each.name: NoAnswer("refused") if each.name in silent else each.etcd for each in met},
        reads={name: STATUS.revision for name in NAMES if name not in silent},
        manifests=(manifest(cluster_id=STATUS.cluster_id),),
    )
    return DiagnosisContext("demo", draft_cluster(*met), seen, BACKUP_TIME)


def test_settings_that_k3s_writes_give_no_advice_about_flags() -> None:
    ids = {each.id for each in collect_advice(diagnose_servers())}
    assert ids.isdisjoint({"flag-ignored", "flag-ending", "election-timeout", "member-moved"})


def diagnose_blank_machines(*names: str) -> DiagnosisContext:
    case = diagnose_servers(**dict.fromkeys(names, NodeState(units={"k3s.service": UnitState("k3s.service")})))
    files = {"/etc/systemd/system/k3s.service": NAMES}
    bundle = ManifestBundle(
        key="b", size_bytes=1, stored_bytes=1, files=files, sha256="0" * 64, stored_sha256="0" * 64
    )
    seen = change_state(case.seen, manifests=(case.seen.manifests[0].model_copy(update={"bundle": bundle}),))
    return replace(case, seen=seen)


def test_advice_for_a_blank_machine_is_the_page_that_prepares_it() -> None:
    (lost,) = (each for each in collect_findings(diagnose_blank_machines("k3s-2")) if each.id == "member-lost")
    assert str(lost.advice) == "quorate page replace-member  # prepare k3s-2 as a new machine"


def test_advice_for_blank_machines_without_a_quorum_is_not_to_replace_a_member() -> None:
    (lost,) = (each for each in collect_findings(diagnose_blank_machines(*NAMES)) if each.id == "quorum-lost")
    assert lost.advice.format_command() == "quorate page distributions"


def test_stopped_server_is_started_by_its_own_unit() -> None:
    node = parse_probe_output(ANSWERS["survey"])
    stopped = replace(node, units={"k3s.service": replace(node.units["k3s.service"], state="inactive", pid=0)})
    (lost,) = (each for each in collect_findings(diagnose_servers(**{"k3s-2": stopped})) if each.id == "member-lost")
    assert ("systemctl start" in str(lost.advice), "k3s.service" in str(lost.advice)) == (True, True)


@pytest.mark.parametrize(
    ("distribution", "advice", "comment"),
    [
        ("k3s", advise("rotate-certificates", "demo"), "K3s does this itself: systemctl stop k3s && k3s certificate"),
        ("rke2", advise("page", "upgrade", then=advise("upgrade", "demo")), "RKE2 does this itself: INSTALL_RKE2"),
        ("openshift", advise("plan restore", "demo"), "OpenShift does this itself: /usr/local/bin/cluster-restore"),
        ("k3s", advise("lay", "demo", "--node", "a"), "on K3s, this is done by hand"),
    ],
)
def test_refused_command_is_replaced_by_the_guide(distribution: str, advice: Advice, comment: str) -> None:
    replaced = replace_refused_advice(build_inventory(distribution).clusters["demo"], advice)
    assert str(replaced).startswith(f"quorate page distributions  # {comment}")
    assert replace_refused_advice(build_inventory(None).clusters["demo"], advice) == advice


@pytest.mark.parametrize("advice", [advise("backup", "demo"), advise("page", "restore"), advise("defrag", "demo")])
def test_command_that_a_distribution_allows_stays(advice: Advice) -> None:
    assert replace_refused_advice(build_inventory("openshift").clusters["demo"], advice) == advice
