"""How `scale` and `migrate` compare a new node with the present ones, and what they tell kubeadm."""

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.plan import Plan
from quorate.etcd.members import ListedMember
from quorate.kubernetes.kubeadm import read_etcd_servers, set_etcd_servers
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import KUBELET_KUBECONFIG
from quorate.node.facts.running_services import parse_dependent_pods
from quorate.node.join.kubeadm_join import (
    JoinSettings,
    KubeadmJoin,
    KubeadmNode,
    build_forecast_command,
    find_joined_member,
    format_join_config,
    parse_forecast,
    parse_kubeadm_node,
)
from quorate.node.process_setup import build_process_setup, build_setup_query, parse_setup_answers
from quorate.ports import KubeNode
from quorate.remote.command import Command
from quorate.rolling.membership_context import MembershipContext, NodeSetup, compare_nodes
from quorate.rolling.migrate import plan_migrate
from quorate.rolling.scale import plan_scale
from tests.support.cluster.kubeadm_states import CONFIG, INSTALLED, PKI, TAINT, build_kubeadm_case
from tests.support.node.node_pods import ListedPod, format_pods
from tests.support.rolling.rolling_states import (
    KUBERNETES,
    etcd_node,
    observe,
    refused,
    request,
    row,
    settings,
    step_keys,
    url,
)

GIB = 1 << 30
KEY_FILE = f"{PKI}/encryption.yaml"
ENCRYPTION, QUOTA = f"--encryption-provider-config={KEY_FILE}", f"--quota-backend-bytes={8 * GIB}"


def run(command: Command) -> str:
    return subprocess.run(command.argv, capture_output=True, text=True, check=True).stdout


def build_setup(name: str, *flags: str, role: str = "kube-apiserver", folder: str = "/") -> NodeSetup:
    """Build the setup of a running unit from the files on this machine."""
    unit = UnitState("x.service", "loaded", "active", argv=("/nowhere/program", *flags), folder=folder)
    answers = parse_setup_answers(run(build_setup_query({role: unit})))
    return NodeSetup(name, (f"10.0.0.{name[-1]}",), {role: build_process_setup(role, unit, answers)})


def list_differences(new: NodeSetup, *present: NodeSetup) -> list[str]:
    return [each.text for each in compare_nodes(new, present)]


def with_override(case: MembershipContext, gate: str) -> MembershipContext:
    return replace(case, request=replace(case.request, overrides=(gate,)))


@pytest.mark.parametrize(
    ("mine", "theirs"),
    [
        ("--bind-address=10.0.0.2", "--bind-address=10.0.0.1"),
        ("--audit-log-path=/log/n2.log", "--audit-log-path=/log/n1.log"),
        ("--advertise-address=192.168.0.2", "--advertise-address=192.168.0.1"),
        ("--event-ttl=60m", "--event-ttl=1h"),
        ("--peers=10.0.0.1,10.0.0.2",) * 2,
        ("--etcd-servers-overrides=/events#https://a:1;https://b:1", "--etcd-servers-overrides=/events#https://a:1"),
        ("--issuer=a --issuer=b", "--issuer=a --issuer=b"),
    ],
)
def test_own_name_address_and_spelling_are_no_difference(mine: str, theirs: str) -> None:
    assert list_differences(build_setup("n2", *mine.split()), build_setup("n1", *theirs.split())) == []


@pytest.mark.parametrize(
    ("mine", "theirs", "text"),
    [
        ("", "--oidc-client-id=x", "--oidc-client-id is not set, on n1 it is x"),
        ("--profiling", "", "--profiling is true, on n1 it is not set"),
        ("--issuer=b", "--issuer=a --issuer=b", "--issuer is b, on n1 it is a,b"),
        ("--bind-address=10.0.0.22", "--bind-address=10.0.0.1", "--bind-address is 10.0.0.22, on n1 it is 10.0.0.1"),
        ("--some-token=one", "--some-token=two", "--some-token is ***, on n1 it is ***"),
    ],
)
def test_flag_that_differs_is_named_with_both_values(mine: str, theirs: str, text: str) -> None:
    new, present = build_setup("n2", "--v=2", *mine.split()), build_setup("n1", "--v=2", *theirs.split())
    assert list_differences(new, present) == [f"n2: kube-apiserver {text}"]


def test_flag_fits_if_one_present_node_has_it_or_each_has_its_own() -> None:
    present = [build_setup(f"n{number}", f"--v={min(number, 2)}", f"--rack=r{number}") for number in (1, 2, 3)]
    assert list_differences(build_setup("n4", "--v=1", "--rack=r4"), *present) == []
    assert len(list_differences(build_setup("n4", "--v=4"), *present)) == 2


def test_experimental_flags_of_an_upgraded_etcd_equal_their_successors() -> None:
    old = ("--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval=5s")
    new = ("--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s")
    assert list_differences(build_setup("n2", *new, role="etcd"), build_setup("n1", *old, role="etcd")) == []


@pytest.mark.parametrize(
    ("flag", "text", "found"),
    [
        ("encryption-provider-config", "key: one\r\n", ""),
        ("encryption-provider-config", "key: two\n", "whose contents differ from those on n1"),
        ("service-account-signing-key-file", "another", "whose contents differ from those on n1"),
        ("tls-private-key-file", "another", ""),
        ("kubeconfig", "another", ""),
        ("tls-private-key-file", None, "which is missing"),
    ],
)
def test_shared_files_are_compared_and_own_pairs_have_to_exist(
    tmp_path: Path, flag: str, text: str | None, found: str
) -> None:
    (tmp_path / "theirs").write_text("key: one\n")
    if text is not None:
        (tmp_path / "mine").write_bytes(text.encode())
    new, present = (
        build_setup("n2", f"--{flag}=./mine", folder=str(tmp_path)),
        build_setup("n1", f"--{flag}={tmp_path}/theirs"),
    )
    expected = [f"n2: kube-apiserver --{flag} names {tmp_path}/mine, {found}"] if found else []
    assert list_differences(new, present) == expected


@pytest.mark.parametrize(("db_bytes", "gates"), [(GIB, ["node-differs"]), (5 * GIB, ["quota", "node-differs"])])
def test_smaller_quota_is_refused_and_cannot_be_overridden_if_the_database_fills_it(
    db_bytes: int, gates: list[str]
) -> None:
    seen = observe("a", new="bc", nodes={"a": etcd_node("a", flags=(QUOTA,))}, db_bytes=db_bytes)
    units = MembershipContext(request(settings()), seen, {}, versions=dict.fromkeys("bc", "3.6.1"))
    pods = build_kubeadm_case(present={"etcd": (QUOTA,)}, db_bytes=db_bytes)
    for plan, case in ((plan_scale, units), (plan_migrate, pods)):
        assert refused(plan(case)) == gates
        assert refused(plan(with_override(case, "node-differs"))) == gates[:-1]
        assert refused(plan(with_override(case, "quota"))) == gates


def test_kubeadm_node_is_proved_before_the_old_control_plane_stops() -> None:
    plan = plan_migrate(build_kubeadm_case())
    assert refused(plan) == []
    assert step_keys(plan, "kubeadm", "prove", "api", "stop-api", "record") == ["kubeadm:b", "prove:b", "stop-api:a"]
    assert plan.list_hold_choices(plan.get_step("prove:b")) == ()


def with_files(**hashes: str) -> dict[str, dict[str, str]]:
    return {name: {f"{PKI}/ca.crt": "1", KEY_FILE: sha256, "/etc/audit.yaml": "2"} for name, sha256 in hashes.items()}


AUDIT = ("--audit-policy-file=/etc/audit.yaml",)
REFUSED_CASES = [
    ("node-differs", "--encryption-provider-config is not set", {"present": {"api": (ENCRYPTION,)}}),
    (
        "node-differs",
        f"{KEY_FILE}, which is missing",
        {"present": {"api": (ENCRYPTION,)}, "new": {"api": (ENCRYPTION,)}, "setup_answers": with_files(a="1")},
    ),
    (
        "node-differs",
        "/etc/audit.yaml, which is not mounted",
        {
            "present": {"api": AUDIT, "mounts": ("/etc/audit.yaml",)},
            "new": {"api": AUDIT},
            "setup_answers": with_files(a="1", b="1"),
        },
    ),
    ("node-differs", "does not mount /run/kms", {"present": {"mounts": ("/run/kms", "/etc/ca-certificates")}}),
    (
        "node-differs",
        "kubeadm --patches is not set",
        {"kubeadm_nodes": {"a": replace(INSTALLED, patches_sha256="1"), "b": INSTALLED}},
    ),
    (
        "node-differs",
        "kubelet --node-ip is not set",
        {"kubeadm_nodes": {"a": replace(INSTALLED, kubelet_flags={"node-ip": "192.168.0.1"}), "b": INSTALLED}},
    ),
    ("same-version", "would start registry.test/etcd:3.5.33-0 on b", {"new": {"tag": "3.5.33-0"}}),
    ("kubeadm-version", "b has kubeadm 1.35.0", {"kubeadm_nodes": {"b": KubeadmNode("1.35.0", "1.33.9")}}),
    ("kubeadm-version", "b has kubelet 1.35.0", {"kubeadm_nodes": {"b": KubeadmNode("1.34.9", "1.35.0")}}),
    ("no-program", "b has no kubelet", {"kubeadm_nodes": {"b": KubeadmNode("1.34.2")}}),
    (
        "kubeadm-urls",
        "https://b.test:2380",
        {"member": {"peer_urls": ["https://b.test:2380"], "client_urls": ["https://b.test:2379"]}},
    ),
    ("kubeadm-urls", url("b", 2382), {"member": {"peer_urls": [url("b", 2382)]}}),
    ("kubeadm-urls", "https://b.test:2379", {"member": {"client_urls": ["https://b.test:2379"]}}),
    ("config-differs", "--name is a", {"new": {"etcd": ("--name=a",)}}),
    (
        "config-differs",
        "--initial-cluster",
        {"config": {"etcd": {"local": {"extraArgs": {"initial-cluster": "a=x"}}}}},
    ),
    ("node-in-use", "a Node b at another address", {"kube_nodes": (KubeNode("b", ("10.0.9.9",)),)}),
    ("pods", "`kubectl drain a --ignore-daemonsets`", {"dependent_pods": {"a": ("kube-system/coredns-1",)}}),
]


@pytest.mark.parametrize(("gate", "evidence", "changes"), REFUSED_CASES, ids=[each[1] for each in REFUSED_CASES])
def test_kubeadm_migration_is_refused_by_one_gate(gate: str, evidence: str, changes: dict) -> None:
    (refusal,) = plan_migrate(build_kubeadm_case(**changes)).refusals
    assert refusal.id == gate
    assert evidence in refusal.evidence


@pytest.mark.parametrize("below", ["", "tmp/kubeadm-init-dryrun$$"], ids=["kubeadm 1.34", "kubeadm 1.30"])
def test_manifests_are_found_wherever_the_dry_run_writes_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, below: str
) -> None:
    program = tmp_path / "kubeadm"
    program.write_text(f'#!/bin/sh\nd="$KUBEADM_INIT_DRYRUN_DIR/{below}"; mkdir -p "$d"; printf $4 >"$d/$3.yaml"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    printed = run(build_forecast_command(yaml.safe_dump(CONFIG), JoinSettings(), name="b", host="10.0.0.2"))
    assert parse_forecast(printed, JoinSettings()).manifests == {
        "/etc/kubernetes/manifests/control-plane.yaml": "all",
        "/etc/kubernetes/manifests/etcd.yaml": "local",
    }


def test_manifests_that_kubeadm_cannot_foresee_are_unknown() -> None:
    case = build_kubeadm_case().with_forecasts({"b": parse_forecast("error\tunknown field\n", JoinSettings())})
    (refusal,) = plan_migrate(case).refusals
    assert "b: etcd cannot be compared: kubeadm says: unknown field" in refusal.evidence


def test_accepted_difference_is_a_loss_and_is_approved_with_the_plan() -> None:
    case = build_kubeadm_case(present={"api": ("--v=4",)}, dependent_pods={"a": None})
    plan = plan_migrate(with_override(case, "node-differs"))
    assert refused(plan) == []
    assert "b: kube-apiserver --v is not set, on a it is 4" in plan.losses
    assert "the pods on a are unknown" in plan.losses[-1]
    assert plan.get_step("prove:b").detail.accepted == ("kube-apiserver --v",)
    assert get_type_adapter(Plan).validate_json(encode_plan(plan)).chosen.digest() == plan.chosen.digest()


def test_api_server_that_kubeadm_gives_the_old_members_follows_and_so_does_the_record() -> None:
    listing = {"api": (f"--etcd-servers={url('a')}",)}
    config = {"apiServer": {"extraArgs": [{"name": "etcd-servers", "value": url("a")}]}}
    plan = plan_migrate(build_kubeadm_case(present=listing, new=listing, config=config))
    assert refused(plan) == []
    assert step_keys(plan, "prove", "api", "stop-api", "record") == ["prove:b", "api:b:1", "stop-api:a", "record"]
    assert plan.get_step("api:b:1").detail.edit.flags == (("etcd-servers", url("b")),)
    assert plan.get_step("record").detail.urls == (url("b"),)


@pytest.mark.parametrize(
    "config",
    [
        "apiServer: {extraArgs: {v: '2', etcd-servers: OLD}}",
        "apiServer: {extraArgs: [{name: v, value: '2'}, {name: etcd-servers, value: OLD}]}",
        "{apiServer: {extraArgs: {etcd-servers: OLD}}, etcd: {external: {endpoints: [OLD]}}}",
        "{apiServer: {}, etcd: {external: {endpoints: [OLD]}}}",
    ],
)
def test_members_are_recorded_wherever_kubeadm_lists_them(config: str) -> None:
    changed = set_etcd_servers(config, ("NEW",))
    assert (read_etcd_servers(config), read_etcd_servers(changed)) == (("OLD",), ("NEW",))
    assert yaml.safe_load(changed) == yaml.safe_load(config.replace("OLD", "NEW"))


def test_migration_that_leaves_no_api_url_is_refused() -> None:
    cluster = settings("ab", kubernetes={**KUBERNETES, "api_urls": [url("a", 6443)]})
    case = MembershipContext(request(cluster, remove=("a",)), observe("a", new="b"), {}, versions={"b": "3.6.1"})
    assert "inventory-differs" in refused(plan_migrate(case))


@pytest.mark.parametrize(
    ("api_version", "arguments"),
    [
        ("v1beta3", {"cloud-provider": "external", "node-ip": "10.0.0.2"}),
        ("v1beta4", [{"name": "cloud-provider", "value": "external"}, {"name": "node-ip", "value": "10.0.0.2"}]),
    ],
)
def test_join_gets_port_kubelet_flags_taints_runtime_and_patches_of_the_present_node(
    api_version: str, arguments: object
) -> None:
    flags = "--cloud-provider=external --node-ip=10.0.0.1 --pod-infra-container-image=x"
    present = parse_kubeadm_node(f'flags\t"{flags} --node-labels=topology.kubernetes.io/zone=x"\npatches\t1\n')
    port = {"api": ("--secure-port=8443",)}
    case = build_kubeadm_case(
        present=port,
        new=port,
        kubeadm_nodes={"a": present, "b": replace(INSTALLED, cri_socket="unix:///cri.sock", patches_sha256="1")},
        kube_nodes=(KubeNode("a", (), taints=("own=yes:NoExecute", "node.kubernetes.io/unschedulable:NoSchedule")),),
    )
    plan, config = plan_migrate(case), yaml.safe_dump(CONFIG | {"apiVersion": f"kubeadm.k8s.io/{api_version}"})
    invitation = f"kubeadm join api:6443 --token t --discovery-token-ca-cert-hash h\n{'0' * 64}\n"
    written = yaml.safe_load(
        format_join_config(config, invitation, plan.get_step("kubeadm:b").detail.join, name="b", host="10.0.0.2")
    )
    assert refused(plan) == []
    assert written["nodeRegistration"] == {
        "name": "b",
        "criSocket": "unix:///cri.sock",
        "kubeletExtraArgs": arguments,
        "taints": [{"key": "own", "value": "yes", "effect": "NoExecute"}],
    }
    assert written["controlPlane"]["localAPIEndpoint"] == {"advertiseAddress": "10.0.0.2", "bindPort": 8443}
    assert written["patches"] == {"directory": "/etc/kubernetes/patches"}
    assert plan.chosen.shares[0].control[0].ports == (8443,)


@pytest.mark.parametrize(("taints", "copied"), [((TAINT,), (TAINT,)), ((), ())])
def test_new_node_is_tainted_only_if_the_present_ones_are(taints: tuple[str, ...], copied: tuple[str, ...]) -> None:
    case = build_kubeadm_case(kube_nodes=(KubeNode("a", (), taints=taints),))
    assert plan_migrate(case).get_step("kubeadm:b").detail.join.taints == copied


@pytest.mark.parametrize(
    "added",
    [ListedMember("7", "b", (url("b", 2380),), ()), ListedMember("7", "", (url("b", 2380),), (), learner=True)],
)
def test_undo_finds_the_member_that_kubeadm_has_registered_at_another_url(added: ListedMember) -> None:
    known, others = ("https://b.test:2380",), [(url("a", 2380),)]
    assert find_joined_member((row("a"), added), "b", known, others) == added
    assert find_joined_member((row("a"),), "b", known, others) is None


@pytest.mark.parametrize(
    ("facts", "is_blank"),
    [({}, True), ({"listening": frozenset({10250})}, False), ({"paths": {KUBELET_KUBECONFIG: None}}, False)],
    ids=["reset", "kubelet runs", "kubelet is stopped"],
)
def test_former_member_is_joined_by_kubeadm_only_after_a_reset(facts: dict, is_blank: bool) -> None:
    case = build_kubeadm_case()
    units = case.get_node("b").units
    parked = {path: replace(unit, load="loaded", assert_failed=True) for path, unit in units.items()}
    nodes = {**case.seen.nodes, "b": NodeState(units=parked, **facts)}
    case = replace(case, seen=replace(case.seen, nodes=nodes)).with_reset_nodes_blank()
    assert case.joins_by_kubeadm(case.joining[0]) == is_blank


def test_join_puts_parked_manifests_of_an_earlier_membership_aside(tmp_path: Path) -> None:
    (tmp_path / "etcd.yaml.quorate-fenced").write_text("old")
    manifests = [f"{tmp_path}/manifests/{name}.yaml" for name in ("etcd", "kube-apiserver")]
    put_aside, *_ = KubeadmJoin("scale-1", str(tmp_path)).begin(manifests)
    run(put_aside)
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {"etcd.yaml.quorate-fenced.old": "old"}


def test_files_of_before_a_join_survive_a_reset_that_is_repeated(tmp_path: Path) -> None:
    join, key = KubeadmJoin("scale-1", str(tmp_path)), tmp_path / "pki/a key"
    key.parent.mkdir()
    key.write_text("secret")
    key.chmod(0o600)
    Path(join.former_files).write_text(f"{key.parent}\0{key}\0{tmp_path}/gone\0")
    pack, _, unpack, *_ = join.reset("/nowhere", JoinSettings())
    run(pack)
    key.unlink()
    run(pack)
    run(unpack)
    assert (key.read_text(), key.stat().st_mode & 0o777) == ("secret", 0o600)


def test_only_pods_that_a_drain_moves_depend_on_the_api_server_of_their_node() -> None:
    proxy = ListedPod("proxy-1", is_static=False)
    pods = format_pods(ListedPod("coredns-1", is_static=False), proxy, ListedPod("etcd-a"))
    listing = f"daemon\t{proxy.uid}\n{pods}"
    assert parse_dependent_pods(f"https://10.0.0.1:6443\n{listing}", {"10.0.0.1"}) == ("kube-system/coredns-1",)
    assert parse_dependent_pods(f"https://balancer:6443\n{listing}", {"10.0.0.1"}) == ()
    assert parse_dependent_pods("https://10.0.0.1:6443\n", {"10.0.0.1"}) is None
    assert parse_dependent_pods("", {"10.0.0.1"}) == ()
