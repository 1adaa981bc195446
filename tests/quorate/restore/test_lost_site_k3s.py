"""The rules of a restore of K3s onto new machines, and the release of its controllers."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from quorate.backup.bundle import is_bundle_path
from quorate.backup.catalogue import ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer, Refusal
from quorate.engine.operation import OperationRequest
from quorate.engine.options import Options, RestoreOptions
from quorate.engine.plan import Plan
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.controllers import ControllerHold
from quorate.node.distributions.start_checks import ETCD_ROLE, StoredNode
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.supervision.distribution_unit import K3sUnit
from quorate.node.tar_archive import PackedFile
from quorate.ports import KubeNode
from quorate.restore.site.addresses import AddressRewrite, is_old_node
from quorate.restore.site.bundle_contents import BundleContents, BundledNode
from quorate.restore.site.credentials import join_server_credentials, locate_server_credentials
from quorate.restore.site.followups import find_old_endpoint
from quorate.restore.site.gates import NewNode, SiteSurvey, list_old_ports
from quorate.restore.site.new_entry import list_usable_addresses
from quorate.restore.site.node_files import SiteFiles
from quorate.restore.site.plan import build_site_move, build_site_probe, plan_site_restore
from quorate.restore.site.server_files import BundledServer, build_server_files, read_server
from quorate.restore.thaw import plan_thaw
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import HEALTHY

NEW = {"x": "10.9.0.1", "y": "10.9.0.2", "z": "10.9.0.3"}
SERVER, PROGRAM = "/var/lib/rancher/k3s/server", "/usr/local/bin/k3s"
UNIT, CONFIG, TOKEN = "/etc/systemd/system/k3s.service", "/etc/rancher/k3s/config.yaml", f"{SERVER}/token"
VARIABLES, HOLD = f"{UNIT}.env", f"{CONFIG}.d/zz-quorate-hold.yaml"
FILE = PathState("regular file", "root:root", "644", "1", 1)
BUNDLE = ManifestBundle(key="k", size_bytes=1, sha256="0" * 64, stored_bytes=1, stored_sha256="0" * 64, files={})
MANIFEST = manifest().model_copy(update={"bundle": BUNDLE})


def build_settings(hosts: dict[str, str]) -> Cluster:
    members = [
        {"name": name, "host": host, "peer_urls": [f"https://{host}:2380"], "client_urls": [f"https://{host}:2379"]}
        for name, host in hosts.items()
    ]
    tls = {name: f"file:/pki/{name}" for name in ("ca", "cert", "key")}
    entry = {
        "distribution": "k3s",
        "ssh": {"user": "root", "identity": "file:/id", "known_hosts": "/known_hosts"},
        "etcd": {"unit": "k3s.service", "data_dir": f"{SERVER}/db/etcd", "tls": tls},
        "members": members,
        "kubernetes": {"kubeconfig": "file:/admin", "api_urls": [f"https://{each}:6443" for each in hosts.values()]},
        "backup": {"store": "here"},
    }
    return Cluster.model_validate(entry)


def format_unit(*arguments: str) -> str:
    """Format a unit as the installer of K3s does."""
    return (
        f"[Service]\nExecStart={PROGRAM} \\\n    server \\\n"
        + "".join(f"\t'{each}' \\\n" for each in arguments)
        + "\n"
    )


def pack_server(texts: dict[str, str], mtime: int = 1) -> BundledNode:
    texts = {UNIT: format_unit(), TOKEN: "K10::server:first\n", **texts}
    files = {
        path: PackedFile(path, 0o600, "root", "root", 0, 0, mtime, text.encode()) for path, text in texts.items()
    }
    unit = {"FragmentPath": UNIT, "EnvironmentFiles": f"{VARIABLES} (ignore_errors=yes)", "UnitFileState": "enabled"}
    return BundledNode(files, {}, {}, {"k3s.service": unit})


def build_survey(*servers: BundledNode, hosts: dict[str, str] = NEW, **state: Any) -> SiteSurvey:
    """Survey blank machines that have K3s, a restore tool and room. Their host names are not the members' names."""
    old = dict(zip("abc", (f"10.0.0.{number}" for number in range(1, len(servers) + 1)), strict=False))
    bundle, settings = (
        BundleContents(build_settings(old), dict(zip(old, servers, strict=True))),
        build_settings(hosts),
    )
    move, nodes = build_site_move(settings, bundle, {name: f"host-{name}" for name in hosts}), []
    for own in move.new:
        seen = NodeState(
            paths={PROGRAM: FILE},
            tools={settings.etcd.restore_tool: "3.6.14"},
            spaces={settings.etcd.data_dir: 2**40},
            signs=NodeDiagnostics(addresses=frozenset({own.host})),
        )
        laid = build_server_files(bundle, move, own)
        files = SiteFiles(laid, server=read_server(bundle, own.template, laid))
        template, addresses = bundle.nodes[own.template], AddressRewrite(move, own)
        nodes.append(NewNode(own.name, replace(seen, **state), template, addresses, files, {}, "k3s version v1.35.1"))
    cluster = ClusterState({each.name: each.state for each in nodes}, dict.fromkeys(hosts, NoAnswer("refused")))
    return SiteSurvey(settings, cluster, MANIFEST, bundle, move, tuple(nodes), (), {})


def get_server(survey: SiteSurvey, number: int = 0) -> BundledServer:
    server = survey.nodes[number].files.server
    assert server
    return server


def make_plan(survey: SiteSurvey) -> Plan:
    options = RestoreOptions("demo/latest")
    request = OperationRequest("restore-1", "new", survey.settings, Store(directory="/store"), "me", options)
    return plan_site_restore(request, survey)


def list_refusals(survey: SiteSurvey) -> dict[str, str]:
    return {gate.id: gate.evidence for gate in make_plan(survey).refusals}


def test_plan_checks_the_token_before_the_start_and_waits_for_no_controller() -> None:
    plan = make_plan(build_survey(pack_server({})))
    keys = [step.key for step in plan.chosen.steps]
    assert plan.refusals == ()
    assert keys[:4] == ["claim", "lay", "bootstrap", "stage"]
    assert keys[keys.index("start") :][:7] == ["start", "fetch", "verify", "admit", "ready", "retire", "verify-api"]
    assert [share.elections for share in plan.chosen.shares] == [()] * 3
    assert [each.partition(":")[0] for each in plan.afterwards][2:] == [
        "volumes",
        "controllers",
        "agents, after the thaw",
    ]


def test_rollback_removes_the_data_and_only_those_paths_that_the_machine_did_not_have() -> None:
    plan = make_plan(build_survey(pack_server({}), paths={PROGRAM: FILE, f"{SERVER}/static": FILE}))
    site = plan.chosen.shares[0].site
    assert site
    assert (f"{SERVER}/tls" in site.leftovers, f"{SERVER}/static" in site.leftovers) == (True, False)
    assert "stage" in [step.key for step in plan.list_steps_to_undo(plan.list_steps_through(plan.get_step("verify")))]


def test_copies_of_the_only_server_join_the_first_one_with_its_token() -> None:
    survey = build_survey(pack_server({CONFIG: "cluster-init: true\n"}))
    servers = [get_server(survey, number) for number in range(3)]
    assert [each.settings.get_value("server") for each in servers] == ["", *["https://10.9.0.1:6443"] * 2]
    assert [each.settings.get_value("node-ip") for each in servers] == list(NEW.values())
    assert {each.state.password for each in servers} == {"first"}


@pytest.mark.parametrize(
    "texts",
    [
        {UNIT: format_unit("--node-name", "a", "--token", "first")},
        {UNIT: f"ExecStart={PROGRAM} server --node-name=a --token=first"},
        {UNIT: f'{format_unit()}Environment="K3S_NODE_NAME=a" K3S_TOKEN=first'},
        {VARIABLES: "K3S_NODE_NAME='a'\nK3S_TOKEN='first'\n"},
        {CONFIG: 'node-name: a\ntoken: "first"\n'},
        {f"{CONFIG}.d/a.yaml": "node-name: A\ntoken-file: /etc/rancher/token\n", "/etc/rancher/token": "first\n"},
    ],
)
def test_server_gets_its_name_and_the_rotated_token_wherever_they_are_set(texts: dict[str, str]) -> None:
    survey = build_survey(pack_server(texts), pack_server({TOKEN: "K10::server:second\n"}, mtime=2))
    assert (get_server(survey).settings.get_value("node-name"), get_server(survey).state.password) == ("x", "second")
    assert [each.node_name for each in survey.move.new] == ["x", "host-y", "z"]


def test_files_that_the_server_writes_and_those_of_an_earlier_move_are_not_laid() -> None:
    earlier = {f"{CONFIG}.d/90-quorate-site.yaml": "node-ip: 10.5.0.1", f"{CONFIG}.d/zz-quorate-join.yaml": "a: b"}
    survey = build_survey(pack_server({"/etc/rancher/k3s/k3s.yaml": "", f"{SERVER}/tls/service.key": "", **earlier}))
    files = survey.nodes[0].files
    marker = ControllerHold(K3sUnit("etcd", "k3s.service")).marker
    assert set(files.paths) == {UNIT, TOKEN, HOLD, marker, f"{CONFIG}.d/90-quorate-site.yaml"}
    assert get_server(survey).settings.get_value("node-ip") == "10.9.0.1"
    assert yaml.safe_load(files.files[HOLD].data or b"")["disable-controller-manager"] is True
    assert not is_bundle_path(HOLD)


@pytest.mark.parametrize(
    ("texts", "gate", "evidence"),
    [
        ({UNIT: format_unit("--disable-scheduler=false")}, "site-differs", "the controllers cannot be held"),
        ({CONFIG: "node-ip: 192.168.0.1"}, "site-differs", "node-ip would be 192.168.0.1"),
        ({UNIT: format_unit("--node-name", "${N}"), VARIABLES: "N=a"}, "site-differs", "node-name would stay a"),
        ({CONFIG: "node-external-ip: 203.0.113.7"}, "foreign-address", "203.0.113.7"),
        ({CONFIG: "node-ip: 10.0.0.1,fd00::1"}, "foreign-address", "fd00::1"),
        ({UNIT: "ExecStart=/opt/bin/k3s server"}, "program-missing", "x has no /opt/bin/k3s"),
    ],
)
def test_settings_that_do_not_fit_the_new_machine_are_refused(
    texts: dict[str, str], gate: str, evidence: str
) -> None:
    assert evidence in list_refusals(build_survey(pack_server(texts)))[gate]


def test_machine_without_the_interface_of_flannel_is_refused() -> None:
    server = pack_server({CONFIG: "flannel-iface: eth1"})
    survey = build_survey(server)
    assert "x does not have the interface eth1" in list_refusals(survey)["foreign-address"]
    assert "/sys/class/net/eth1" in build_site_probe(survey.settings, server, survey.nodes[0].files).paths
    assert list_refusals(build_survey(server, paths={PROGRAM: FILE, "/sys/class/net/eth1": FILE})) == {}
    assert list_refusals(build_survey(pack_server({CONFIG: "flannel-iface: eth1\nflannel-backend: none"}))) == {}


@pytest.mark.parametrize(
    ("networks", "node_ip"),
    [("10.42.0.0/16", "10.9.0.1"), ("10.42.0.0/16,fd00::/56", ""), ("[10.42.0.0/16, 'fd00::/56']", "")],
)
def test_server_with_two_ip_versions_gets_no_single_node_ip(networks: str, node_ip: str) -> None:
    survey = build_survey(pack_server({CONFIG: f"cluster-cidr: {networks}"}))
    assert get_server(survey).settings.get_value("node-ip") == node_ip


@pytest.mark.parametrize(("old_host", "others"), [("10.0.0.1", ()), ("203.0.113.1", ("10.9.0.1",))])
def test_init_names_other_addresses_if_old_peers_had_a_network(old_host: str, others: tuple[str, ...]) -> None:
    old = build_settings({"a": "10.0.0.1"})
    old = old.model_copy(update={"members": (old.members[0].model_copy(update={"host": old_host}),)})
    addresses = {"127.0.0.1", "10.9.0.1", "203.0.113.9"}
    assert list_usable_addresses("203.0.113.9", addresses, old) == ("203.0.113.9", *others)


def test_old_address_of_the_other_ip_version_in_a_list_can_be_overridden() -> None:
    plan = make_plan(build_survey(pack_server({CONFIG: 'node-ip: [10.0.0.1, "fd00::1"]'})))
    assert [gate.id for gate in plan.refusals] == ["foreign-address"]


def test_machine_on_which_k3s_has_run_is_not_blank() -> None:
    survey = build_survey(pack_server({}), paths={PROGRAM: FILE, f"{SERVER}/cred": FILE})
    assert f"x has {SERVER}/cred" in list_refusals(survey)["not-blank"]


@pytest.mark.parametrize(("version", "refusals"), [("v1.35.0+k3s1", []), ("v1.33.4+k3s1", ["program-missing"])])
def test_only_another_minor_version_of_k3s_is_refused(version: str, refusals: list[str]) -> None:
    stored = (
        StoredNode("a", frozenset({ETCD_ROLE}), kubelet_version=version),
        StoredNode("w", kubelet_version="v1.35.1"),
    )
    assert list(list_refusals(replace(build_survey(pack_server({})), stored_nodes=stored))) == refusals


def test_old_api_servers_are_asked_although_the_inventory_names_only_a_load_balancer() -> None:
    survey = build_survey(pack_server({}))
    old = survey.bundle.settings.model_copy(update={"kubernetes": None})
    assert "10.0.0.1:6443" in list_old_ports((old,), (MANIFEST,), survey.bundle, survey.settings)


@pytest.mark.parametrize(
    ("node", "is_old"),
    [
        (KubeNode("a", ("10.0.0.1",)), True),
        (KubeNode("removed-earlier", ("10.0.0.9",), labels={ETCD_ROLE: "true"}), True),
        (KubeNode("agent", ("10.0.0.9",)), False),
        (KubeNode("host-x", ("10.0.0.1",), labels={ETCD_ROLE: "true"}), False),
        (KubeNode("host-x-with-id", ("10.9.0.1",), labels={ETCD_ROLE: "true"}), False),
        (KubeNode("host-y-with-id", (), labels={ETCD_ROLE: "true"}), False),
    ],
)
def test_only_nodes_of_old_servers_are_deleted(node: KubeNode, is_old: bool) -> None:
    move = build_survey(pack_server({})).move
    assert is_old_node(node, move, move.list_former_names()) is is_old


def test_certificate_is_fetched_only_with_its_key_and_the_kubeconfig_names_a_new_server() -> None:
    settings = build_settings(NEW)
    target = build_etcd_target(settings, settings.members[0])
    assert locate_server_credentials({target.ca, target.cert, "file:/admin"}, target, "file:/admin", settings) == (
        (target.ca, f"{SERVER}/tls/etcd/server-ca.crt"),
        ("file:/admin", "/etc/rancher/k3s/k3s.yaml"),
    )
    contents = [("file:/admin", b"    server: https://127.0.0.1:6443\n")]
    assert join_server_credentials(contents, "file:/admin", ["https://x:1"]) == {
        "file:/admin": b"    server: https://x:1\n"
    }


@pytest.mark.parametrize(("named", "removed"), [(HOLD, [HOLD]), (CONFIG, [])])
def test_release_removes_only_its_own_file_and_the_marker_after_the_restart(named: str, removed: list[str]) -> None:
    hold = ControllerHold(K3sUnit("etcd", "k3s.service"))
    commands = hold.release(NodeState(paths={hold.marker: FILE}, texts={hold.marker: named}), 0)
    assert isinstance(commands, tuple)
    assert [each.argv[-1] for each in commands if each.argv[0] != "sync"] == [*removed, "k3s.service", hold.marker]


def plan_release(seen: ClusterState, *held: str) -> Plan:
    """Plan a thaw of the servers a, b and c, of which some are held."""
    marked = NodeState(paths={ControllerHold(K3sUnit("etcd", "k3s.service")).marker: FILE})
    settings = build_settings({name: f"10.0.0.{number}" for number, name in enumerate("abc", 1)})
    nodes = {name: marked if name in held else NodeState() for name in "abc"}
    request = OperationRequest("thaw-1", "new", settings, Store(directory="/store"), "me", Options())
    return plan_thaw(request, replace(seen, nodes={**nodes}), {})


def test_thaw_restarts_only_the_held_servers_one_after_another() -> None:
    plan = plan_release(HEALTHY, "b", "c")
    assert [step.key for step in plan.chosen.steps] == ["claim", "controllers-b", "controllers-c", "release"]
    assert plan.is_final(plan.get_step("controllers-b"))


def test_thaw_says_so_if_the_only_held_server_does_not_answer() -> None:
    with pytest.raises(Refusal, match="no held server answers"):
        plan_release(replace(HEALTHY, etcd={**HEALTHY.etcd, "c": NoAnswer("refused")}), "c")


def test_thaw_restarts_no_server_without_a_quorum() -> None:
    with pytest.raises(Refusal, match="has no quorum"):
        plan_release(replace(HEALTHY, reads={}), "a", "b", "c")


@pytest.mark.parametrize(
    ("texts", "url"),
    [
        ({UNIT: format_unit("--tls-san=10.0.0.100", "--tls-san", "k3s.example.org")}, "https://10.0.0.100:6443"),
        ({CONFIG: "tls-san: [10.0.0.1, 'fd00::64']", f"{CONFIG}.d/a.yaml": "tls-san+: a"}, "https://[fd00::64]:6443"),
        ({CONFIG: "tls-san: [10.0.0.100]", f"{CONFIG}.d/a.yaml": "tls-san: a"}, ""),
        ({CONFIG: "tls-san: [10.0.0.1, k3s.example.org]"}, ""),
    ],
)
def test_fixed_address_is_found_in_the_names_for_the_certificate(texts, url):
    assert find_old_endpoint(build_survey(pack_server(texts), pack_server(texts)).bundle) == url


def test_public_address_of_one_server_is_no_endpoint():
    servers = (pack_server({CONFIG: f"tls-san: 192.0.2.{number}"}) for number in (1, 2))
    assert find_old_endpoint(build_survey(*servers).bundle) == ""
