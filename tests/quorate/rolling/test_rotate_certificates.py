"""What a rotation of certificates plans, and when it refuses."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer, Refusal
from quorate.common.quantities import DAY_S
from quorate.engine.plan import Plan
from quorate.node.facts.certificates import YEAR_S, Certificate, Validity, choose_successor_validity, choose_validity
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.tls.leaf_files import LeafCertificate, LeafPlace, NodeLeaves, list_leaf_places
from quorate.node.tls.leaf_renewal import AuthorityKey, list_key_options
from quorate.rolling.certificate_gates import RotationContext
from quorate.rolling.rotate_certificates import plan_rotation
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.rolling.rolling_states import KUBERNETES, request, settings
from tests.support.state_changes import change_state

NOW = 1_800_000_000.0
PKI = "/etc/etcd/pki"
SIGNER = AuthorityKey(f"{PKI}/ca.crt", f"{PKI}/ca.key", "a")


@pytest.fixture
def dry(tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


def leaf(use: str, ends: float = NOW + 20 * DAY_S, *, names: tuple[str, ...] = ("localhost",)) -> LeafCertificate:
    found = Certificate("CN=etcd", 0, ends, names, serial="0A", public_key="ff")
    return LeafCertificate(LeafPlace(use, f"{PKI}/{use}.crt", f"{PKI}/{use}.key"), found, "etcd-ca")


def leaves(*found: LeafCertificate, signers: bool = True, openssl: str = "OpenSSL 3.0") -> NodeLeaves:
    return NodeLeaves(found or (leaf("server"), leaf("peer")), {"etcd-ca": SIGNER} if signers else {}, openssl)


def observe(dry: OperationsOnFakes, **changes: object) -> ClusterState:
    seen = dry.seen
    nodes = {name: replace(node, now=NOW) for name, node in seen.reachable.items()}
    at = seen.manifests[0].created_at.timestamp()
    return change_state(seen, nodes=nodes, asked_at=at, **changes)  # type: ignore[arg-type]


def plan(dry: OperationsOnFakes, found: dict[str, NodeLeaves], seen: ClusterState | None = None) -> Plan:
    request = dry.request("rotate-certificates", overrides=())
    return plan_rotation(request, seen or observe(dry), found)


def refusals(made: Plan) -> dict[str, str]:
    return {gate.id: gate.evidence for gate in made.refusals}


def test_healthy_members_are_changed_and_checked_one_after_another(dry: OperationsOnFakes) -> None:
    made = plan(dry, {"a": leaves(), "b": leaves(signers=False), "c": leaves(signers=False)})
    assert refusals(made) == {}
    keys = [step.key for step in made.chosen.steps]
    in_turn = ["lay:a", "check:a", "lay:b", "check:b", "lay:c", "check:c"]
    assert keys == ["claim", "sign", "own", *in_turn, "ready", "release"]
    assert [step.key for step in made.chosen.steps if step.commits] == ["release"]
    assert {renewal.signer for share in made.chosen.shares for renewal in share.renews} == {SIGNER}


def test_new_peer_certificate_is_also_for_the_address_of_the_member(dry: OperationsOnFakes) -> None:
    made = plan(dry, dict.fromkeys("abc", leaves(leaf("peer"), leaf("client"))))
    renewals = {each.cert: each.adds for each in made.chosen.shares[1].renews}
    assert renewals == {f"{PKI}/peer.crt": ("127.0.0.2",), f"{PKI}/client.crt": ()}


def test_file_with_two_uses_is_renewed_once(dry: OperationsOnFakes) -> None:
    both = replace(leaf("server"), place=LeafPlace("peer", f"{PKI}/server.crt", f"{PKI}/server.key"))
    made = plan(dry, dict.fromkeys("abc", leaves(leaf("server"), both)))
    assert [each.uses for each in made.chosen.shares[0].renews] == [("server", "peer")]


def test_expired_certificates_need_no_quorum_and_no_recent_backup(dry: OperationsOnFakes) -> None:
    silent = dict.fromkeys("abc", NoAnswer("does not answer"))
    seen = observe(dry, reads={}, etcd=silent)
    seen = replace(seen, asked_at=NOW)
    made = plan(dry, dict.fromkeys("abc", leaves(leaf("peer", NOW - DAY_S))), seen)
    assert refusals(made) == {}
    assert [step.key for step in made.chosen.steps][3:9] == [
        "lay:a",
        "lay:b",
        "lay:c",
        "check:a",
        "check:b",
        "check:c",
    ]
    assert f"newest stored backup: {seen.manifests[0].id}" in made.seen
    assert "a: /etc/etcd/pki/peer.crt expired 24.0 hours ago" in made.seen
    assert {"retry", "skip", "rollback", "abort"} == set(made.list_hold_choices(made.get_step("check:b")))
    alike = plan(dry, dict.fromkeys("abc", leaves()), seen)
    assert {"no-quorum", "member-down", "no-backup"} <= set(refusals(alike))


@pytest.mark.parametrize(
    ("found", "gate", "message"),
    [
        (
            leaves(signers=False),
            "signer",
            f"has the key of the authority of {PKI}/server.crt on a",
        ),
        (leaves(openssl=""), "no-openssl", "a, b, c has no openssl"),
        (leaves(replace(leaf("server"), certificate=None)), "names", f"{PKI}/server.crt on a"),
        (
            leaves(replace(leaf("server"), place=LeafPlace("server", f"{PKI}/all.pem", f"{PKI}/all.pem"))),
            "one-file",
            f"{PKI}/all.pem on a",
        ),
    ],
)
def test_rotation_is_refused_with_evidence(
    dry: OperationsOnFakes, found: NodeLeaves, gate: str, message: str
) -> None:
    told = refusals(plan(dry, dict.fromkeys("abc", found)))
    assert set(told) == {gate}
    assert message in told[gate]


def test_expired_certificate_of_quorate_explains_silent_members(dry: OperationsOnFakes) -> None:
    seen = replace(observe(dry), reads={}, etcd=dict.fromkeys("abc", NoAnswer("it refuses the client certificate")))
    own = {"/pki/client.crt": Certificate("CN=quorate", 0, seen.asked_at - DAY_S)}
    request, found = dry.request("rotate-certificates", overrides=()), dict.fromkeys("abc", leaves())
    assert {"no-quorum", "member-down"} == set(refusals(plan_rotation(request, seen, found)))
    made = plan_rotation(request, seen, found, own)
    assert refusals(made) == {}
    assert "Quorate: /pki/client.crt expired 24.0 hours ago" in made.seen


def test_node_whose_clock_is_behind_refuses_rotation(dry: OperationsOnFakes) -> None:
    seen = observe(dry)
    slow = {**seen.nodes, "b": replace(seen.reachable["b"], now=seen.asked_at - 600)}
    told = refusals(plan(dry, dict.fromkeys("abc", leaves()), replace(seen, nodes=slow)))
    assert "b by 600 s" in told["clock"]


def test_cluster_without_certificates_has_nothing_to_rotate(dry: OperationsOnFakes) -> None:
    with pytest.raises(Refusal, match="given no certificates"):
        plan(dry, dict.fromkeys("abc", NodeLeaves(openssl="OpenSSL 3.0")))


def test_pairs_are_found_in_flags_and_configuration_files(dry: OperationsOnFakes) -> None:
    told = {
        "cert-file": "pki/server.crt", "key-file": "pki/server.key",
        "peer-transport-security.cert-file": "/p/peer.crt", "peer-transport-security.key-file": "/p/peer.key",
    }  # fmt: skip
    api = {"etcd-certfile": "/k/etcd.crt", "etcd-keyfile": "/k/etcd.key", "tls-cert-file": "/k/api.crt"}
    node = NodeState(
        units={
            "etcd.service": UnitState("etcd.service", merged_flags=told, folder="/srv"),
            "kube-apiserver.service": UnitState("kube-apiserver.service", merged_flags=api, folder="/"),
        }
    )
    assert [(each.use, each.cert) for each in list_leaf_places(dry.settings, node)] == [
        ("server", "/srv/pki/server.crt"),
        ("peer", "/p/peer.crt"),
        ("client", "/k/etcd.crt"),
    ]


@pytest.mark.parametrize(
    ("old", "authority", "lasts_s"),
    [
        (Validity(NOW - 100, NOW + 500), Validity(0, NOW * 2), 600),
        (Validity(NOW - 9, NOW - 9 + 50 * YEAR_S), Validity(NOW - 400, NOW * 2), 50 * YEAR_S),
        (Validity(NOW - 400, NOW - 400 + 50 * YEAR_S), Validity(NOW - 400, NOW * 2), 50 * YEAR_S),  # as by cfssl
        (Validity(NOW - YEAR_S, NOW), Validity(0, NOW + 1000), 1300),
    ],
)
def test_new_certificate_lasts_like_the_old_one_within_its_authority(
    old: Validity, authority: Validity, lasts_s: float
) -> None:
    new = choose_validity(old, authority, NOW)
    assert (new.begins, new.ends - new.begins) == (NOW - 300, lasts_s)


@pytest.mark.parametrize(("left_s", "lasts_s"), [(5, YEAR_S), (9 * YEAR_S, 9 * YEAR_S + 300)])
def test_certificate_of_kubeadm_that_begins_with_its_authority_lasts_a_year_or_to_its_old_end(
    left_s, lasts_s
) -> None:
    new = choose_validity(Validity(0, NOW + left_s), Validity(0, NOW * 2), NOW, kubeadm=True)
    assert new.ends - new.begins == lasts_s


@pytest.mark.parametrize(("meant_s", "left_s"), [(YEAR_S, 20 * DAY_S), (10 * YEAR_S, 3 * YEAR_S)])
def test_cut_by_the_authority_is_not_inherited_under_the_next_one(meant_s: float, left_s: float) -> None:
    authority = Validity(NOW + left_s - 10 * YEAR_S, NOW + left_s)
    cut = choose_validity(Validity(NOW + 9 - meant_s, NOW + 9), authority, NOW)
    assert cut.ends == authority.ends
    new = choose_validity(cut, authority, NOW, successor=choose_successor_validity(authority, NOW))
    assert new.ends - new.begins == meant_s


def test_new_key_is_of_the_kind_of_the_old_one() -> None:
    assert "rsa_keygen_bits:4096" in list_key_options("rsa:4096")
    assert "rsa_keygen_bits:2048" in list_key_options("rsa:1024")
    assert "ec_paramgen_curve:P-384" in list_key_options("ec:secp384r1")
    assert list_key_options("ed25519") == ("-algorithm", "ED25519")


def with_authority(ends: float, *found: LeafCertificate) -> dict[str, NodeLeaves]:
    authority = Certificate("CN=etcd-ca", NOW - 9 * YEAR_S, ends, authority=True, public_key="etcd-ca")
    return dict.fromkeys("abc", replace(leaves(*found), authorities={"etcd-ca": authority}))


def yearly(use: str, ends: float) -> LeafCertificate:
    found = leaf(use, ends)
    return replace(found, certificate=replace(found.certificate, not_before=ends - YEAR_S))


def plan_now(dry: OperationsOnFakes, found: dict[str, NodeLeaves], **changes: object) -> Plan:
    return plan(dry, found, replace(observe(dry, **changes), asked_at=NOW))


def test_plan_shows_both_ends_and_that_the_old_pairs_stay_valid(dry: OperationsOnFakes) -> None:
    made = plan_now(dry, with_authority(NOW + 2 * YEAR_S, yearly("peer", NOW + DAY_S)))
    assert made.changes[0] == f"a: {PKI}/peer.crt ends 2028-01-15 07:55:00Z instead of 2027-01-16 08:00:00Z"
    assert made.afterwards[0] == "the first of the new certificates ends 2028-01-15 07:55:00Z"
    assert made.afterwards[1].startswith("the old pairs stay valid, the last until 2027-01-16 08:00:00Z")
    assert "quorate rotate-authority demo" in made.afterwards[1]


@pytest.mark.parametrize(
    ("authority_days", "pair_days", "refuses"), [(20, 20, True), (100, 20, False), (20, -1, False)]
)
def test_authority_that_cuts_is_named_and_refuses_if_it_ends_soon(dry, authority_days, pair_days, refuses) -> None:
    made = plan_now(dry, with_authority(NOW + authority_days * DAY_S, yearly("peer", NOW + pair_days * DAY_S)))
    assert (
        f"3 of 3 end with their authority, which shortens them by up to {365 - authority_days} days"
        in (made.afterwards[0])
    )
    assert ("quorate rotate-authority demo" in refusals(made).get("authority-ends", "")) is refuses


def test_earlier_end_is_a_loss_of_the_plan(dry: OperationsOnFakes) -> None:
    made = plan_now(dry, with_authority(NOW + 100 * DAY_S, yearly("peer", NOW + 200 * DAY_S)))
    assert made.losses[1].startswith(f"a: {PKI}/peer.crt will end on 2027-04-25 08:00:00Z; the present one")


def test_certificates_of_kubernetes_that_stay_are_named(dry: OperationsOnFakes) -> None:
    client = yearly("client", NOW + DAY_S)
    files = {client.place.cert: (client.certificate,), "/k/apiserver.crt": (Certificate("CN=api", 0, NOW + DAY_S),)}
    seen = observe(dry)
    node = replace(seen.reachable["a"], signs=NodeDiagnostics(control_plane=frozenset(files)))
    seen = replace(seen, nodes={**seen.nodes, "a": node}, certificates={"a": files}, asked_at=NOW)
    made = plan(dry, with_authority(NOW + 2 * YEAR_S, client), seen)
    assert "Kubernetes: /k/apiserver.crt on a. The first ends 2027-01-16 08:00:00Z" in made.afterwards[2]


def test_certificate_that_is_its_own_authority_is_not_renewed(dry: OperationsOnFakes) -> None:
    own = replace(leaf("server"), certificate=replace(leaf("server").certificate, public_key="etcd-ca"))
    assert "is its own authority" in refusals(plan(dry, dict.fromkeys("abc", leaves(own))))["signer"]


@pytest.mark.parametrize(("left_days", "refuses"), [(45, True), (300, False), (50 * 365, False)])
def test_rotation_that_gains_no_day_is_refused_unless_the_authority_lasts_long(dry, left_days, refuses) -> None:
    ends = NOW + left_days * DAY_S
    assert ("authority-ends" in refusals(plan_now(dry, with_authority(ends, leaf("peer", ends))))) is refuses


def test_rotation_that_postpones_the_first_end_passes_although_another_pair_gains_nothing(dry) -> None:
    ends = NOW + 45 * DAY_S
    made = plan_now(dry, with_authority(ends, yearly("peer", ends), yearly("server", NOW + DAY_S)))
    assert "authority-ends" not in refusals(made)


@pytest.mark.parametrize(
    ("issuer", "api_server", "years"),
    [
        ("CN=etcd-ca", {"manifest": "/manifests/kube-apiserver.yaml"}, 1),
        ("CN=kubernetes", {"manifest": "/manifests/kube-apiserver.yaml"}, 1),
        ("CN=etcd,O=cfssl", {"manifest": "/manifests/kube-apiserver.yaml"}, 7),
        ("CN=etcd-ca", {"unit": "kube-apiserver.service"}, 7),
    ],
)
def test_pair_of_kubeadm_is_renewed_for_a_year_where_etcd_runs_in_units(issuer, api_server, years: int) -> None:
    authority = Certificate(issuer, NOW - 7 * YEAR_S, NOW + 13 * YEAR_S, authority=True, public_key="etcd-ca")
    old = Certificate("CN=client", authority.not_before, NOW, issuer=issuer)
    found = replace(leaves(replace(leaf("client"), certificate=old)), authorities={"etcd-ca": authority})
    cluster = settings(kubernetes={**KUBERNETES, "api_servers": [{"name": "api", "host": "api", **api_server}]})
    (end,) = RotationContext(request(cluster), ClusterState({}, {}, asked_at=NOW), {"api": found}).list_ends()
    assert round((end.new - NOW) / YEAR_S) == years
