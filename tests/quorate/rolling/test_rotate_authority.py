"""What a rotation of the authority plans, when it refuses, and the authority that it makes."""

import time
from dataclasses import replace

import pytest

from activities.adapters.crypto.x509 import X509Composer, X509Reader
from deploy.lab.pki import create_authority
from quorate.backup.bundle import QUORATE_FILES
from quorate.engine.plan import Plan
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.running_services import FileUse, FileUser
from quorate.node.tls.leaf_files import LeafCertificate, LeafPlace, NodeLeaves, OtherEtcd
from quorate.node.tls.leaf_renewal import AuthorityKey, add_authority, drop_authority, format_staged_key
from quorate.rolling.certificate_gates import RotationContext
from quorate.rolling.rotate_authority import AuthorityContext, plan_authority
from tests.support.cluster.cluster_states import NO_ANSWER
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.rolling.rolling_states import (
    API_UNIT,
    KUBERNETES,
    OUTSIDE,
    api_node,
    first_commit,
    observe,
    refused,
    request,
    row,
    settings,
    step_keys,
    url,
)

LEAF = LeafCertificate(LeafPlace("client", "/a.crt", "/a.key"), Certificate("a", 0, 2e9), "ca")
KEY = AuthorityKey("/ca.crt", "/ca.key", "a")
API = api_node(url("a"))
SHARING = replace(API, units={API_UNIT: replace(API.units[API_UNIT], argv=("api", "--client-ca-file=/ca.crt"))})


def plan(cluster=None, api=API, **first) -> Plan:
    asked, seen = request(settings(**{"kubernetes": OUTSIDE} | (cluster or {}))), observe(nodes={"api": api})
    usual = NodeLeaves((LEAF,), {}, "OpenSSL 3", {"/ca.crt": ("ca",), "/other.crt": ("other",)})
    found = dict.fromkeys(seen.reachable, usual) | {
        "a": replace(usual, **{"signers": {"ca": KEY}, "roots": {"ca"}} | first)
    }
    return plan_authority(AuthorityContext(asked, seen, {}, certificates=RotationContext(asked, seen, found)))


def test_each_phase_ends_on_every_node_before_the_next_begins() -> None:
    made = plan()
    kinds = [key.partition(":")[0] for key in step_keys(made, "trust", "accepted", "lay", "distrust", "refused")]
    assert kinds == [*["trust"] * 4, "accepted", *["lay"] * 4, *["distrust"] * 4, "refused"]
    assert (refused(made), first_commit(made)) == ([], "keys")
    detail = made.get_step("trust:api").detail
    assert (detail.restarts, detail.authority.files, detail.authority.holders) == (
        ("kube-apiserver",),
        ("/ca.crt",),
        (KEY,),
    )


@pytest.mark.parametrize(
    ("gate", "changes"),
    [
        ("signer", {"signers": {}}),
        ("issued-authority", {"roots": set()}),
        ("several-authorities", {"leaves": (replace(LEAF, issuer="other"),), "signers": {"ca": KEY, "other": KEY}}),
        ("shared-authority", {"api": SHARING}),
        ("node-unreachable", {"api": NO_ANSWER}),
        ("api-servers", {"cluster": {"kubernetes": KUBERNETES}}),
        (
            "own-files",
            {"cluster": {"etcd": {"data_dir": LIVE, "tls": dict.fromkeys(("ca", "cert", "key"), "env:X")}}},
        ),
    ],
)
def test_rotation_of_the_authority_is_refused_by_one_gate(gate, changes) -> None:
    assert refused(plan(**changes)) == [gate]


def test_new_authority_has_its_own_name_and_signs_certificates_like_the_old_ones() -> None:
    old, composer, reader, now = create_authority("etcd-ca"), X509Composer(), X509Reader(), time.time()
    former, leaf = old.pair.cert.decode(), old.sign("a", hosts=("10.0.0.1",)).cert.decode()
    key, pem = composer.make_authority(composer.make_authority(former, now - 99)[1], now)
    unsigned = composer.compose(leaf, composer.make_key(leaf)[1], former, (), now, pem)
    signed = unsigned.complete(composer.sign(unsigned.body, key))
    assert reader.read(pem).subject == f"CN=etcd-ca@{now:.0f},O=Quorate lab"
    assert reader.find_issuer(signed, [former, pem]) == reader.read(pem).public_key
    assert reader.read(signed).names == ("10.0.0.1",)


def test_other_authorities_in_a_file_stay() -> None:
    old, other, new = (create_authority(name).pair.cert.decode() for name in ("old", "other", "new"))
    both = add_authority(add_authority(old + other.rstrip(), new), new)
    assert both == old + other + new
    assert drop_authority(both, old.__eq__) == other + new


def test_no_bundle_takes_the_keys_that_lie_beside_that_of_the_authority() -> None:
    assert QUORATE_FILES.search(format_staged_key("/pki/ca.key", "rotate-authority-01M7"))
    assert QUORATE_FILES.search("/pki/ca.key.before-rotate-authority-01M7")


EVENTS = "etcd-events.service"


def plan_beside_events(*, down: str = "", users: tuple[FileUser, ...] = (), api=API) -> Plan:
    """Plan with a second etcd on every member's node that uses the member's pair."""
    asked, seen = request(settings(kubernetes=OUTSIDE)), observe(nodes={"api": api})
    usual = NodeLeaves((LEAF,), {"ca": KEY}, "OpenSSL 3", {"/ca.crt": ("ca",)}, frozenset({"ca"}))
    others = {name: OtherEtcd(name, EVENTS, url(name, 2383), url(name, 2382)) for name in "abc"}
    user = FileUser(7, "etcd", (FileUse("/a.crt", "ETCD_CERT_FILE"),), EVENTS)
    beside = {"/admin.pem": "ca", "/front-proxy.pem": "other"}
    found = {"api": usual} | {
        name: replace(usual, users=(user, *users), other_etcds=(each,), beside=beside)
        for name, each in others.items()
    }
    rows = tuple(replace(row(name), client_urls=(each.client_url,)) for name, each in others.items())
    statuses = {each: NO_ANSWER if name == down else etcd_status(name, members=rows) for name, each in others.items()}
    certificates = RotationContext(asked, seen, found)
    return plan_authority(AuthorityContext(asked, seen, {}, certificates=certificates, others=statuses))


def with_overrides(server: str):
    argv = (*API.units[API_UNIT].argv, f"--etcd-servers-overrides=/events#{url('a', 2383)};{server}")
    return replace(API, units={API_UNIT: replace(API.units[API_UNIT], argv=argv)})


def test_second_etcd_is_restarted_in_both_phases_and_files_that_stay_are_named() -> None:
    made = plan_beside_events(api=with_overrides(url("b", 2383)))
    assert refused(made) == []
    for key in ("trust:b", "accepted", "distrust:b", "refused"):
        assert [(each.node, each.unit) for each in made.get_step(key).detail.other_etcds] == [
            (n, EVENTS) for n in "abc"
        ]
    assert made.afterwards[0].endswith("whoever uses them: /admin.pem on a, b, c")
    assert any(each.startswith(f"{EVENTS} does not answer for about") for each in made.losses)


@pytest.mark.parametrize(
    ("changes", "evidence"),
    [
        ({"down": "c"}, f"{EVENTS} on a uses /a.crt, and its cluster also has c, which is down"),
        (
            {"users": (FileUser(8, "calico", (FileUse("/admin.pem", "ETCD_CERT_FILE"),), pod="kube-system/calico"),)},
            "pod kube-system/calico on a uses /admin.pem, and Quorate does not restart it",
        ),
        ({"api": with_overrides("https://10.9.9.9:2383")}, "also uses the etcd at https://10.9.9.9:2383"),
    ],
)
def test_process_that_would_be_locked_out_is_refused_by_name(changes, evidence) -> None:
    (gate,) = plan_beside_events(**changes).refusals
    assert gate.id == "shared-files"
    assert evidence in gate.evidence


def test_plan_without_second_etcd_has_no_new_field_in_its_digest() -> None:
    assert all("other_etcds" not in step.get("detail", {}) for step in plan().chosen.dump_approved_fields()["steps"])
