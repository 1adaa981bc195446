"""Which files of a node renew Quorate's copies, and what is reported if none does."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.pki import Authority, compute_year, create_authority, sign_authority
from quorate.cluster.discovery.credential_files import PemCredential, choose_renewal, locate_sources, renew_kubeconfig
from quorate.common.quantities import DAY_S
from quorate.diagnosis.certificates import diagnose_own_credentials
from quorate.inventory.parser import parse_inventory
from quorate.kubernetes.kubeconfig import Kubeconfig, KubeconfigValue, format_kubeconfig, parse_kubeconfig
from tests.support.daemon.edited_inventory import format_inventory
from worker.runtime.credential_expiry import CredentialExpiry
from worker.state.recorded_facts import read_init_copies

CA, OTHER_CA = create_authority("etcd-ca"), create_authority("etcd-ca")
EXTENDED_CA = sign_authority(CA.name, CA.key, compute_year(datetime.now(UTC) + timedelta(days=500)))


def issue(days: int, user: str = "api", group: str = "masters", authority: Authority = CA) -> PemCredential:
    pair = authority.sign(user, group, until=datetime.now(UTC) + timedelta(days=days))
    return PemCredential(authority.pair.cert, pair.cert, pair.key)


OWN = issue(10)


@pytest.mark.parametrize(
    "offered",
    [issue(300), issue(300, group="cluster-admins"), issue(300, authority=EXTENDED_CA)],
    ids=["later", "kubeadm has changed the group", "the authority was extended too"],
)
def test_later_certificate_of_the_same_user_and_authority_is_taken(offered: PemCredential) -> None:
    assert choose_renewal(X509Reader(), OWN, offered) == offered


@pytest.mark.parametrize(
    "offered",
    [OWN, issue(5), issue(300, "another"), issue(300, authority=OTHER_CA), PemCredential(b"", b"no PEM", b"")],
    ids=["the same", "earlier", "another user", "another cluster", "no certificate"],
)
def test_any_other_certificate_is_left_on_the_node(offered: PemCredential) -> None:
    assert choose_renewal(X509Reader(), OWN, offered) == OWN


def test_kubeconfig_gets_certificate_key_and_authority_and_keeps_its_address() -> None:
    def build(server: str, each: PemCredential) -> Kubeconfig:
        authority, certificate, key = map(KubeconfigValue, (each.authority, each.certificate, each.key))
        return Kubeconfig(server, authority, certificate=certificate, key=key)

    new = issue(300, authority=EXTENDED_CA)
    own, offered = format_kubeconfig(build("https://lb", OWN)), format_kubeconfig(build("https://127.0.0.1", new))
    assert parse_kubeconfig(renew_kubeconfig(X509Reader(), own, offered)) == build("https://lb", new)


def test_only_files_that_a_finished_init_has_copied_have_a_source(tmp_path: Path) -> None:
    for name, outcome, file in (("init-1", "written", "client.crt"), ("init-2", "failed", "admin.kubeconfig")):
        (tmp_path / name / "audit").mkdir(parents=True)
        (tmp_path / name / "outcome.json").write_text(json.dumps({"cluster": "prod", "outcome": outcome}))
        intent = {"event": "intent", "argv": ["copy", f"/node/{file}", f"/home/ada/pki/{file}"]}
        (tmp_path / name / "audit/cli.jsonl").write_text(json.dumps(intent))
    moved = "file:/etc/quorate/pki/client.crt"
    own = ("file:/home/ada/certs/client.crt", "file:/home/ada/pki/admin.kubeconfig", "env:CERT")
    assert locate_sources((moved, *own), read_init_copies(tmp_path)["prod"]) == {moved: "/node/client.crt"}


def test_credentials_that_end_within_two_weeks_are_one_finding() -> None:
    expiries = {"etcd-client": 13 * DAY_S, "etcd-ca": 16 * DAY_S, "kubeconfig": 0.0, "ssh": 2 * DAY_S}
    (finding,) = diagnose_own_credentials(expiries, DAY_S)
    assert finding.message == (
        "Quorate's client certificate for etcd expires on 1970-01-14; Quorate's kubeconfig expired on 1970-01-01"
    )
    assert list(diagnose_own_credentials({"etcd-ca": 16 * DAY_S}, DAY_S)) == []


def test_end_of_a_sas_is_reported_like_that_of_a_certificate() -> None:
    azure = {"account": "backups", "container": "etcd", "sas": "env:SAS"}
    inventory = parse_inventory(
        format_inventory({"stores": {"blobs": {"azure": azure}}}, backup={"copies": ["blobs"]}), "q.yaml"
    )
    reader = CredentialExpiry(LocalSecrets({"SAS": "sig=x&se=1970-01-03T00:00:00Z"}), X509Reader())
    (finding,) = diagnose_own_credentials(reader.read_with_stores(inventory, inventory.clusters["demo"]), DAY_S)
    assert finding.message == "Quorate's SAS for the store expires on 1970-01-03"
