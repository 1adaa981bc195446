"""The rules of a restore onto new machines, on a real bundle with real certificates."""

import base64
import time
from dataclasses import replace
from typing import Any

import pytest
import yaml
from pydantic import TypeAdapter

from activities.adapters.crypto.x509 import X509Issuer, X509Reader
from deploy.lab.kubeconfig import format_kubeconfig
from quorate.backup.bundle import write_bundle_tar
from quorate.backup.catalogue import ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput, Corrupt, NoAnswer, Refusal
from quorate.continuous.changes import Change, Moment, Transaction
from quorate.continuous.log_moments import ResolvedMoment
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.moment_survey import survey_moment
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.tar_archive import PackedFile
from quorate.ports import CRI_SOCKET_ANNOTATION, KubeNode
from quorate.restore.former_members import find_control_plane_role
from quorate.restore.site.addresses import AddressRewrite, choose_templates
from quorate.restore.site.bundle_contents import BundleContents, parse_bundle
from quorate.restore.site.certificates import Authorities, CertificateRewrite, list_authority_texts
from quorate.restore.site.credentials import make_credentials
from quorate.restore.site.followups import describe_tied_volumes
from quorate.restore.site.gates import NewNode, SiteSurvey, list_old_ports, list_site_gates
from quorate.restore.site.node_files import KUBELET_PAIR, KUBELET_PAIR_LINK, build_site_files, require_old_hostname
from quorate.restore.site.plan import build_site_move, plan_site_restore, plan_source_refusal, require_new_machines
from tests.support.backup.manifests import manifest
from tests.support.restore.lost_site import (
    AUTHORITY,
    KUBELET_CONFIG,
    NEW,
    OLD,
    SERVER,
    UNIT,
    build_entry,
    pack_node,
)
from tests.support.state_changes import change_state
from worker.service.operations.requests import check_restore_options
from worker.service.setup.lost_site import describe_old_endpoint

FILE = PathState("regular file", "root:root", "644", "1", 1)
BUNDLE = ManifestBundle(key="k", size_bytes=1, sha256="0" * 64, stored_bytes=1, stored_sha256="0" * 64, files={})
MANIFEST = manifest().model_copy(update={"bundle": BUNDLE})


def build_bundle(hosts: dict[str, str] = OLD, key_holders: str = "b") -> BundleContents:
    inventory = yaml.safe_dump({"clusters": {"demo": build_entry(hosts)}})
    nodes = (pack_node(name, host, hosts, has_ca_key=name in key_holders) for name, host in hosts.items())
    return parse_bundle(b"".join(write_bundle_tar(inventory, nodes)), "bundle")


def collect_authorities(bundle: BundleContents, *given: bytes) -> Authorities:
    return Authorities(list_authority_texts(bundle, given), X509Reader(), X509Issuer(), time.time())


def build_survey(
    bundle: BundleContents, hosts: dict[str, str] = NEW, given: tuple[bytes, ...] = (), **etcd: str
) -> SiteSurvey:
    """Survey blank machines that have etcd, its restore tool and room."""
    settings = Cluster.model_validate(build_entry(hosts, **etcd))
    move, authorities = (
        build_site_move(settings, bundle, {name: name for name in hosts}),
        collect_authorities(bundle, *given),
    )
    nodes = []
    for own in move.new:
        state = NodeState(
            paths={"/bin/etcd": FILE},
            tools={settings.etcd.restore_tool: "3.6.14"},
            spaces={settings.etcd.data_dir: 2**40},
            signs=NodeDiagnostics(addresses=frozenset({own.host})),
        )
        files = build_site_files(bundle, move, own.name, authorities)
        nodes.append(NewNode(own.name, state, bundle.nodes[own.template], AddressRewrite(move, own), files, {}))
    seen = ClusterState({each.name: each.state for each in nodes}, dict.fromkeys(hosts, NoAnswer("refused")))
    return SiteSurvey(settings, seen, MANIFEST, bundle, move, tuple(nodes), (), {})


def build_request(survey: SiteSurvey, *overrides: str) -> OperationRequest[RestoreOptions]:
    options = RestoreOptions("demo/latest")
    return OperationRequest("restore-1", "new", survey.settings, Store(directory="/store"), "me", options, overrides)


def list_refusals(survey: SiteSurvey, *overrides: str) -> dict[str, str]:
    return {gate.id: gate.evidence for gate in plan_site_restore(build_request(survey, *overrides), survey).refusals}


def change_first_node(survey: SiteSurvey, **changes: Any) -> SiteSurvey:
    first, *others = survey.nodes
    return replace(survey, nodes=(replace(first, state=replace(first.state, **changes)), *others))


def read_text(node: NewNode, path: str) -> str:
    return (node.files.files[path].data or b"").decode()


def read_certificate(pem: str) -> Certificate:
    certificate = X509Reader().read(pem)
    assert certificate
    assert X509Reader().find_issuer(pem, (AUTHORITY.pair.cert.decode(),))
    return certificate


@pytest.fixture(scope="module")
def bundle() -> BundleContents:
    return build_bundle()


@pytest.fixture(scope="module")
def survey(bundle: BundleContents) -> SiteSurvey:
    return build_survey(bundle)


def test_member_gets_the_files_of_its_namesake_or_of_the_next_old_member() -> None:
    assert choose_templates(("a", "b"), ("x", "a", "y")) == {"x": "b", "a": "a", "y": "a"}


@pytest.mark.parametrize("count", [1, 3, 5])
def test_settings_name_only_the_new_members_whatever_their_number(bundle: BundleContents, count: int) -> None:
    hosts = {f"n{number}": f"10.9.0.{number}" for number in range(1, count + 1)}
    members = ",".join(f"{name}=https://{host}:2380" for name, host in hosts.items())
    for node in build_survey(bundle, hosts).nodes:
        unit, own = read_text(node, UNIT), hosts[node.name]
        assert "10.0.0." not in unit
        assert {f"--name={node.name}", f"--initial-cluster={members}"} < set(unit.split())
        assert f"--listen-peer-urls=https://{own}:2380" in unit.split()
        servers = node.addresses.rewrite_flags({"etcd-servers": ",".join(f"https://{h}:2379" for h in OLD.values())})
        assert sorted(servers["etcd-servers"].split(",")) == [f"https://{each}:2379" for each in hosts.values()]


def test_only_whole_addresses_are_replaced(survey: SiteSurvey) -> None:
    text = "10.0.0.1 10.0.0.10 10.0.0.100 110.0.0.1 10.0.0.1:6443 127.0.0.1"
    expected = "10.9.0.1 10.9.0.2 10.0.0.100 110.0.0.1 10.9.0.1:6443 127.0.0.1"
    assert survey.nodes[0].addresses.rewrite_text(text) == expected


def test_host_name_is_replaced_in_urls_but_not_in_paths_or_accounts() -> None:
    (node,) = build_survey(build_bundle({"a": "etcd"}, "a"), {"x": "x.example.org"}).nodes
    rewritten = node.addresses.rewrite_text("User=etcd /var/lib/etcd https://etcd:2379 https://etcd/ etcd:6443")
    assert rewritten == "User=etcd /var/lib/etcd https://x.example.org:2379 https://x.example.org/ x.example.org:6443"


def test_certificate_names_the_new_machine_and_keeps_its_key_and_other_names(survey: SiteSurvey) -> None:
    node = survey.nodes[0]
    new = read_certificate(read_text(node, SERVER))
    assert set(new.names) == {"x", "10.9.0.1", "127.0.0.1", "lb.example.org"}
    assert new.public_key == read_certificate((node.template.files[SERVER].data or b"").decode()).public_key


def test_kubelet_logs_in_under_its_new_name_and_makes_its_serving_certificate_itself(survey: SiteSurvey) -> None:
    node = survey.nodes[0]
    kubeconfig = yaml.safe_load(read_text(node, KUBELET_CONFIG))
    embedded = base64.b64decode(kubeconfig["users"][0]["user"]["client-certificate-data"]).decode()
    assert kubeconfig["clusters"][0]["cluster"]["server"] == "https://10.9.0.1:6443"
    for pem in (embedded, read_text(node, KUBELET_PAIR)):
        assert read_certificate(pem).subject == "CN=system:node:x,O=system:nodes"
    assert [path for path in node.files.paths if path.startswith("/var/lib/kubelet/")] == [KUBELET_PAIR]


def test_missing_key_of_an_authority_refuses_despite_an_override() -> None:
    keyless = build_bundle(key_holders="")
    assert SERVER in list_refusals(build_survey(keyless), "no-ca-keys")["no-ca-keys"]
    assert list_refusals(build_survey(keyless, given=(AUTHORITY.pair.key,))) == {}


def test_plan_starts_only_the_api_servers_and_says_what_stays_to_do(survey: SiteSurvey) -> None:
    plan = plan_site_restore(build_request(survey), survey)
    share = plan.chosen.shares[0]
    assert share.site
    assert [each.role for each in share.control] == ["kube-apiserver"]
    assert [each.role for each in share.site.controllers] == ["kube-controller-manager"]
    assert (share.owner, share.mode, plan.refusals) == ("etcd:etcd", "700", ())
    assert [
        word for word in ("load balancer", "DNS", "workers", "thaw new") if word not in str(plan.afterwards)
    ] == []


def test_plan_keeps_its_digest_as_a_payload_and_holds_no_key(survey: SiteSurvey, bundle: BundleContents) -> None:
    adapter, plan = TypeAdapter(Plan), plan_site_restore(build_request(survey), survey)
    payload = adapter.dump_json(plan)
    assert b"-----" not in payload
    assert adapter.validate_json(payload).chosen.digest() == plan.chosen.digest()
    assert plan_site_restore(build_request(survey), build_survey(bundle)).chosen.digest() == plan.chosen.digest()


def test_answer_of_the_old_site_refuses(survey: SiteSurvey) -> None:
    assert list(list_refusals(replace(survey, answers={"10.0.0.1:6443": "x"}))) == ["old-site-answers"]


def test_addresses_that_the_new_cluster_has_taken_over_are_not_asked(bundle: BundleContents) -> None:
    new = Cluster.model_validate(build_entry({"x": OLD["a"], "y": OLD["b"]}))
    ports = list_old_ports((bundle.settings,), (MANIFEST,), bundle, new)
    assert ports == ["10.0.0.11:2379", "10.0.0.11:2380", "10.0.0.11:6443"]


@pytest.mark.parametrize(
    ("changes", "gates"),
    [
        ({"paths": {"/bin/etcd": FILE, SERVER: FILE}}, ["not-blank"]),
        ({"paths": {"/bin/etcd": FILE, "/etc/resolv.conf": FILE}}, []),
        ({"units": {"etcd.service": UnitState("etcd.service", "loaded")}}, ["not-blank"]),
        ({"paths": {}}, ["program-missing"]),
        ({"signs": NodeDiagnostics(addresses=frozenset({"10.9.9.9"}))}, ["foreign-address"]),
    ],
)
def test_machine_that_cannot_take_the_files_refuses(
    survey: SiteSurvey, changes: dict[str, Any], gates: list[str]
) -> None:
    assert list(list_refusals(change_first_node(survey, **changes))) == gates


def test_other_data_directory_than_at_the_backup_refuses(bundle: BundleContents) -> None:
    assert "etcd.data_dir is /data" in list_refusals(build_survey(bundle, data_dir="/data"))["site-differs"]


def test_untrusted_backup_is_refused_before_its_bundle_is_opened(survey: SiteSurvey) -> None:
    seen = change_state(survey.seen, untrusted={MANIFEST.id: "its manifest is not signed"})
    refused = plan_source_refusal(build_request(survey), seen, MANIFEST)
    assert refused
    assert [gate.id for gate in refused.refusals] == ["manifest-unsigned"]


def test_cluster_with_data_of_its_own_takes_no_backup_of_another(survey: SiteSurvey) -> None:
    seen = replace(survey.seen, nodes={"x": NodeState(paths={"/var/lib/etcd/member/snap/db": FILE})})
    with pytest.raises(BadInput, match="only onto blank machines"):
        require_new_machines(build_request(survey), seen, MANIFEST)


def test_distribution_is_refused(survey: SiteSurvey) -> None:
    request = replace(build_request(survey), settings=survey.settings.model_copy(update={"distribution": "k0s"}))
    with pytest.raises(Refusal, match="distribution k0s onto new machines"):
        require_new_machines(request, survey.seen, MANIFEST)


@pytest.mark.parametrize(
    "options",
    [
        RestoreOptions("demo/latest", without=("x",)),
        RestoreOptions("../latest"),
    ],
)
def test_options_that_a_lost_site_does_not_have_are_bad_input(survey: SiteSurvey, options: RestoreOptions) -> None:
    with pytest.raises(BadInput):
        check_restore_options(options, "new", survey.settings)


def test_plan_says_that_the_change_log_has_later_writes(survey: SiteSurvey) -> None:
    latest = Moment(MANIFEST.id, f"chain-{MANIFEST.cluster_id}", MANIFEST.revision + 100, "", 1.0, 2.0)
    logged = replace(survey, seen=change_state(survey.seen, latest_moment=latest))
    assert "--at latest" not in "".join(plan_site_restore(build_request(survey), survey).losses)
    assert "`--at latest` would save 100 revisions" in "".join(
        plan_site_restore(build_request(logged), logged).losses
    )


def test_moment_is_folded_first_and_the_revision_passes_the_end_of_the_log(survey: SiteSurvey) -> None:
    options = RestoreOptions("demo/latest", moment=MomentChoice(revision=MANIFEST.revision + 1))
    assert check_restore_options(options, "new", survey.settings) == options
    moment = Moment(MANIFEST.id, "chain", MANIFEST.revision + 1, "a" * 64, 1.0, 2.0)
    found = survey_moment(ResolvedMoment(moment, MANIFEST), earlier=(), later=(), shrink_percent=50)
    seen = change_state(survey.seen, moment_survey=found, latest_moment=replace(moment, revision=5 * 10**9))
    chosen = plan_site_restore(replace(build_request(survey), options=options), replace(survey, seen=seen)).chosen
    keys = [step.key for step in chosen.steps]
    assert (keys[:2], keys[keys.index("compare") + 1]) == (["claim", "fold"], "discard-fold")
    assert chosen.snapshot.revision == moment.revision
    assert moment.revision + chosen.bump > 5 * 10**9


def test_bundle_without_an_inventory_is_corrupt() -> None:
    with pytest.raises(Corrupt, match="has no inventory"):
        parse_bundle(b"".join(write_bundle_tar("- text", ())), "bundle")


def test_lost_client_certificate_is_made_only_together_with_its_key(
    survey: SiteSurvey, bundle: BundleContents
) -> None:
    node, target = survey.nodes[0], build_etcd_target(survey.settings, survey.settings.members[0])
    sources = (target, "", node.template, node.files, collect_authorities(bundle))
    made = make_credentials({target.ca, target.cert, target.key}, *sources)
    assert made[target.ca] == AUTHORITY.pair.cert
    assert read_certificate(made[target.cert].decode()).subject == "CN=quorate"
    assert make_credentials({target.cert}, *sources) == {}


@pytest.mark.parametrize("url", ["https://10.0.0.1:6443", "https://lb.example.org:6443"])
def test_api_url_of_no_new_machine_refuses_despite_overrides(survey: SiteSurvey, url: str) -> None:
    entry = build_entry(NEW)
    entry["kubernetes"]["api_urls"].insert(0, url)
    copied = replace(survey, settings=Cluster.model_validate(entry))
    assert url in list_refusals(copied, "site-differs", "old-site-answers")["site-differs"]
    assert "10.0.0.1:2379" in list_old_ports((survey.bundle.settings,), (MANIFEST,), survey.bundle, copied.settings)


def test_silence_of_an_old_site_behind_a_jump_host_needs_an_override(survey: SiteSurvey) -> None:
    hidden = replace(survey, is_old_site_hidden=True)
    assert "unknown" in list_refusals(hidden)["old-site-answers"]
    assert list_refusals(hidden, "old-site-answers") == {}


@pytest.mark.parametrize(("key_name", "is_refused"), [(b"old", False), (b"new", True)])
def test_moment_whose_encryption_key_the_bundle_lacks_is_refused(survey, key_name, is_refused):
    config = b"""kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [aescbc: {keys: [{name: old, secret: YQ==}]}]}]"""
    node, revision = survey.nodes[0], MANIFEST.revision + 1
    files = {"/etc/enc.yaml": PackedFile("/etc/enc.yaml", 0o600, "root", "root", 0, 0, 0, config)}
    secret = Change(b"/registry/secrets/a/b", b"k8s:enc:aescbc:v1:%s:data" % key_name, 3, 2)
    moment = ResolvedMoment(Moment(MANIFEST.id, "chain", revision, "", 1.0, 2.0), MANIFEST)
    found = survey_moment(moment, earlier=[Transaction(revision, (secret,), 1.0, 2.0)], later=(), shrink_percent=50)
    survey = replace(
        survey,
        seen=change_state(survey.seen, moment_survey=found),
        nodes=(replace(node, template=replace(node.template, files=files)),),
    )
    assert ("encryption-key-missing" in {gate.id for gate in list_site_gates(survey)}) == is_refused


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("--provider-id=aws:///eu-1a/i-0a --v=2", "--provider-id= --v=2"),
        ("--provider-id aws:///eu-1a/i-0a --v=2", "--provider-id= --v=2"),
        ('providerID: "hcloud://17"\n', 'providerID: ""\n'),
        ("kubelet-arg: [provider-id=hcloud://17, v=2]", "kubelet-arg: [provider-id=, v=2]"),
        ("--provider-id=aws:///$(instance)", "--provider-id=aws:///$(instance)"),
    ],
)
def test_id_of_the_lost_instance_is_not_copied(survey, old, new):
    assert survey.nodes[0].addresses.rewrite_text(old) == new


def test_manifest_for_all_nodes_gets_only_new_addresses(survey):
    text = "--hostname-override=$(NODE_NAME) --master=https://{}:6443"
    assert survey.nodes[0].addresses.replace_addresses(text.format(OLD["a"])) == text.format(survey.move.new[0].host)


def test_new_endpoint_replaces_the_old_one_in_files_and_certificates(bundle, survey):
    move = replace(survey.move, endpoint=("10.0.0.100", "10.9.0.100"))
    assert AddressRewrite(move, move.new[0]).rewrite_text("10.0.0.100/24 10.0.0.1000") == "10.9.0.100/24 10.0.0.1000"
    old = AUTHORITY.sign("api", hosts=("10.0.0.100", "kubernetes")).cert.decode()
    new = CertificateRewrite(move, move.new[0], collect_authorities(bundle)).rewrite_text(old)
    assert set(read_certificate(new).names) == {"10.9.0.100", "kubernetes"}


def test_endpoint_is_refused_for_a_cluster_that_had_none(bundle, survey):
    with pytest.raises(BadInput, match="omit --endpoint"):
        build_site_move(survey.settings, bundle, {name: name for name in NEW}, "10.9.0.100")


@pytest.mark.parametrize("endpoint", ["10.9.0.100:6443", "https://api", "10.9.0.300", "a b"])
def test_endpoint_must_be_a_bare_host(survey, endpoint):
    with pytest.raises(BadInput, match="is not an IP address or a host name"):
        check_restore_options(RestoreOptions("demo/latest", endpoint=endpoint), "new", survey.settings)


def build_volume(name, key, value):
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
    return {"metadata": {"name": name}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}


def test_volumes_of_old_nodes_are_listed_under_any_label():
    volumes = [
        build_volume("local", "kubernetes.io/hostname", "deleted"),
        build_volume("lvm", "topology.topolvm.io/node", "worker"),
        build_volume("zonal", "zone", "eu"),
    ]
    *listing, commands = describe_tied_volumes(volumes, known_nodes={"worker", "x"}, new_nodes=["x"])
    assert listing == ["volumes that are tied to deleted: local", "volumes that are tied to worker: lvm"]
    assert commands.index("Retain") < commands.index("delete")


def test_volume_of_a_node_whose_name_a_new_machine_has_needs_only_its_data():
    volumes = [build_volume("local", "kubernetes.io/hostname", "a")]
    (listing,) = describe_tied_volumes(volumes, known_nodes={"a"}, new_nodes=["a"])
    assert listing.startswith("volumes that are tied to a: local; a new machine has that name")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("--service-account-issuer=https://{old}:6443 --api-audiences=a,https://{old}:6443", ""),
        ('["service-account-issuer=https://a","x={old}"]', '["service-account-issuer=https://a","x={new}"]'),
    ],
)
def test_issuer_and_audiences_of_tokens_stay(survey, old, new):
    hosts = {"old": OLD["a"], "new": NEW["x"]}
    assert survey.nodes[0].addresses.rewrite_text(old.format(**hosts)) == (new or old).format(**hosts)


@pytest.mark.parametrize("path", [KUBELET_CONFIG, KUBELET_PAIR_LINK])
def test_files_of_a_kubelet_are_laid_only_under_its_host_name(bundle, survey, path):
    planned = plan_site_restore(build_request(survey), survey).chosen.shares[0]
    share = replace(planned, member="a", lays=((path, path),))
    require_old_hostname(bundle, share, "A", X509Reader())
    with pytest.raises(Refusal, match="made for the Node a, but this machine has the host name spare") as refusal:
        require_old_hostname(bundle, share, "spare", X509Reader())
    assert str(refusal.value.next).endswith(" hostnamectl set-hostname a")

    flags = PackedFile("/var/lib/kubelet/kubeadm-flags.env", 0o600, "root", "root", 0, 0, 0, b"--hostname-override=a")
    named = replace(bundle.nodes["a"], files={**bundle.nodes["a"].files, flags.path: flags})
    require_old_hostname(replace(bundle, nodes={"a": named}), share, "spare", X509Reader())


def add_kube_vip(bundle, host):
    """Describe an old site whose `admin.conf` names the host, and whose kube-vip holds 10.0.0.100."""
    texts = {
        "/etc/kubernetes/admin.conf": format_kubeconfig(f"https://{host}:6443", b"", AUTHORITY.sign("a"), "a"),
        "/etc/kubernetes/manifests/kube-vip.yaml": b"hostNetwork: true\nimage: kube-vip:v1\naddress: 10.0.0.100\n",
    }
    files = {path: PackedFile(path, 0o600, "root", "root", 0, 0, 0, data) for path, data in texts.items()}
    old = {name: replace(node, files={**node.files, **files}) for name, node in bundle.nodes.items()}
    return replace(bundle, nodes=old)


def test_init_names_the_option_for_an_endpoint_with_an_address(bundle):
    (note,) = describe_old_endpoint(add_kube_vip(bundle, "10.0.0.100"))
    assert ("10.0.0.100" in note, "--endpoint" in note) == (True, True)
    assert list(describe_old_endpoint(add_kube_vip(bundle, "api.example.org"))) == []


def plan_behind_kube_vip(survey, host, endpoint="", **changes):
    bundle = add_kube_vip(survey.bundle, host)
    survey = build_survey(bundle, manifest="/etc/kubernetes/manifests/etcd.yaml")
    move = build_site_move(survey.settings, bundle, {name: name for name in NEW}, endpoint)
    survey = replace(survey, move=move, **changes)
    return plan_site_restore(build_request(survey, "old-site-answers"), survey)


@pytest.mark.parametrize(
    ("host", "endpoint", "warning"),
    [
        ("10.0.0.100", "", "the endpoint stays 10.0.0.100"),
        ("10.0.0.100", "10.0.0.100", "the endpoint stays 10.0.0.100"),
        ("10.0.0.100", "10.9.0.100", ""),
        ("api.example.org", "", "stays as it was"),
        ("api.example.org", "api.new.example.org", "stays as it was"),
        ("api.example.org", "10.0.0.100=10.9.0.100", ""),
    ],
)
def test_plan_warns_whenever_the_virtual_ip_stays(survey, host, endpoint, warning):
    warnings = [each for each in plan_behind_kube_vip(survey, host, endpoint).changes if each.startswith("warning")]
    assert [warning in each for each in warnings] == ([True] if warning else [])


def test_virtual_ip_starts_unless_the_old_site_answers(survey):
    hidden = plan_behind_kube_vip(survey, "10.0.0.100", is_old_site_hidden=True)
    answering = plan_behind_kube_vip(survey, "10.0.0.100", answers={"10.0.0.1:2379": "x"})
    assert [bool(each.chosen.shares[0].site.endpoint_pods) for each in (hidden, answering)] == [True, False]


def test_worker_that_has_survived_is_told_the_new_endpoint(survey):
    afterwards = plan_behind_kube_vip(survey, "10.0.0.100", "10.9.0.100").afterwards
    (workers,) = (each for each in afterwards if each.startswith("workers"))
    assert "10.9.0.100 in place of 10.0.0.100" in workers


@pytest.mark.parametrize("missing_count", [0, 2])
def test_plan_names_the_old_members_whose_files_the_backup_lacks(bundle, missing_count):
    names = list(bundle.nodes)
    survey = build_survey(replace(bundle, nodes={name: bundle.nodes[name] for name in names[missing_count:]}))
    plan = plan_site_restore(build_request(survey), survey)
    message = f"has no files of {', '.join(names[:missing_count])}"
    assert (message in str(plan.changes)) == bool(missing_count)


@pytest.mark.parametrize("new_names", ["abc", "xyz", "xcz"])
@pytest.mark.parametrize("with_files", ["a", "b", "c", "ab", "ac", "bc", "abc"])
def test_load_balancer_gets_every_new_machine_whichever_files_the_backup_has(bundle, with_files, new_names):
    hosts = dict(zip(new_names, NEW.values(), strict=True))
    partial = replace(bundle, nodes={name: bundle.nodes[name] for name in with_files})
    move = build_site_move(Cluster.model_validate(build_entry(hosts)), partial, {name: name for name in hosts})
    for own in move.new:
        backends = {name: AddressRewrite(move, own).rewrite_text(host) for name, host in OLD.items()}
        assert (sorted(backends.values()), backends[own.template]) == (sorted(hosts.values()), own.host)
    assert move.list_added_machines() == ()


def test_plan_says_that_the_loss_still_grows_because_nobody_saw_the_old_site_stop(survey):
    survey = replace(survey, seen=replace(survey.seen, asked_at=MANIFEST.created_at.timestamp() + 50))
    assert plan_site_restore(build_request(survey), survey).losses[0].endswith("at most 50 s of writes so far")


def test_virtual_ip_does_not_start_on_machines_that_its_peers_do_not_know(bundle):
    hosts = {f"n{number}": f"10.9.0.{number}" for number in range(1, 6)}
    survey = build_survey(add_kube_vip(bundle, "10.0.0.100"), hosts, manifest="/etc/kubernetes/manifests/etcd.yaml")
    plan = plan_site_restore(build_request(survey), survey)
    assert [each.member for each in plan.chosen.shares if each.site.endpoint_pods] == ["n1", "n2", "n3"]
    (note,) = (each for each in plan.afterwards if each.startswith("virtual IP"))
    assert "not started on n4, n5" in note
    assert note.endswith(" /etc/kubernetes/manifests/kube-vip.yaml`")


def test_command_for_a_node_without_its_role_has_the_annotation_of_kubeadm():
    old = KubeNode("a", (), labels={"node-role.kubernetes.io/control-plane": ""}, cri_socket="unix:///run/c.sock")
    assert f"node x {CRI_SOCKET_ANNOTATION}=unix:///run/c.sock" in find_control_plane_role([old]).format_commands("x")


def test_plan_gives_the_commands_for_api_servers_on_other_machines_and_names_those_without_files() -> None:
    entry = build_entry(OLD)
    hosts = {"api-1": "10.0.1.1", "api-2": "10.0.1.2"}
    entry["kubernetes"]["api_servers"] = [
        {"name": name, "host": host, "unit": "kube-apiserver.service"} for name, host in hosts.items()
    ]
    nodes = (pack_node(name, host, OLD, has_ca_key=True) for name, host in (OLD | {"api-1": "10.0.1.1"}).items())
    tar = b"".join(write_bundle_tar(yaml.safe_dump({"clusters": {"demo": entry}}), nodes))
    survey = build_survey(parse_bundle(tar, "bundle"))
    notes = "\n".join(plan_site_restore(build_request(survey), survey).afterwards)
    assert f"`quorate snapshots pull {MANIFEST.id} --bundle bundle.tar`" in notes
    assert ("sh api-1/lay.sh" in notes, "api-2/lay.sh" in notes, "no files of api-2" in notes) == (True, False, True)
