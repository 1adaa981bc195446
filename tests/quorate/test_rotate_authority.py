"""What a rotation of the authority plans, when it refuses, and the authority that it makes."""

import time
from dataclasses import replace

import pytest

from activities.adapters.x509 import X509Reader
from activities.adapters.x509_renewal import X509Composer
from deploy.lab.pki import create_authority
from quorate.backup.bundle import QUORATE_FILES
from quorate.engine.plan import Plan
from quorate.node.authority_files import add_authority, drop_authority, format_staged_key
from quorate.node.certificates import Certificate
from quorate.node.leaf_files import LeafCertificate, LeafPlace, NodeLeaves
from quorate.node.leaf_renewal import AuthorityKey
from quorate.rolling.authority_gates import AuthorityContext
from quorate.rolling.certificate_gates import RotationContext
from quorate.runbooks.rotate_authority import plan_authority
from tests.support.cluster_states import NO_ANSWER
from tests.support.demo_cluster import LIVE
from tests.support.rolling_states import (
    API_UNIT,
    KUBERNETES,
    OUTSIDE,
    api_node,
    first_commit,
    observe,
    refused,
    request,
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
    detail = made.at("trust:api").detail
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
