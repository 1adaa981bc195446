"""New certificates are made, signed and put into place by the real openssl, in a folder of this machine."""

import ssl
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from temporalio.testing import ActivityEnvironment

from activities.adapters.crypto.x509 import X509Composer, X509Reader
from activities.adapters.local.credential_files import LocalCredentialFiles
from activities.adapters.local.local_secrets import LocalSecrets
from activities.rolling.certificate_rotation import CertificateActivities, list_served_pairs
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import Authority, build_subject, create_authority, sign_authority
from quorate.common.converge import Receipt
from quorate.common.errors import DidNotConverge, QuorateError, Refusal
from quorate.engine.approved_plan import NodePlan
from quorate.engine.plan import Plan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.etcd.members import EtcdTarget
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.tls.leaf_renewal import AuthorityKey, LeafRenewal
from tests.support.demo_plans import plan
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, prepare_etcd
from tests.support.journal import MemoryJournal
from tests.support.node.local_node import LocalNodes
from tests.support.services import memory_services

OPERATION = "rotate-certificates-01M7ZK75000000000000000000"


@dataclass
class RotatedNode:
    """A folder with an authority, a server's pair, and the steps that renew that pair."""

    folder: Path
    signer: Authority
    nodes: LocalNodes
    journal: MemoryJournal

    @property
    def cert(self) -> Path:
        return self.folder / "server.crt"

    @property
    def key(self) -> Path:
        return self.folder / "server.key"

    @property
    def activities(self) -> CertificateActivities:
        services = memory_services(lambda _: self.journal, hosts=self.nodes, etcds=ETCD_CLIENTS)
        return CertificateActivities(services, X509Composer(), LocalCredentialFiles(), LocalSecrets({}))

    @property
    def plan(self) -> Plan:
        found = X509Reader().read(self.cert.read_text())
        assert found
        signer = AuthorityKey(str(self.folder / "ca.crt"), str(self.folder / "ca.key"), "a")
        renewal = LeafRenewal(("server",), str(self.cert), str(self.key), found.serial, signer, ("10.0.0.9", "new"))
        whole = plan()
        target = EtcdTarget(
            "a", "https://a:2379", "", *(f"file:{self.folder}/client.{end}" for end in ("crt", "key"))
        )
        share: NodePlan = replace(whole.chosen.shares[0], renews=(renewal,), authorities=(signer,), target=target)
        return replace(whole, operation=OPERATION, chosen=replace(whole.chosen, shares=(share,)))

    def load(self) -> x509.Certificate:
        return x509.load_pem_x509_certificate(self.cert.read_bytes())

    def names(self) -> set[str]:
        return {each.name for each in self.folder.iterdir()}


def at_cluster(whole: Plan, step: str) -> ClusterStepInput:
    return whole._build_cluster_input(replace(whole.chosen.steps[0], key=step), 1, "ann")


def at_node(whole: Plan, step: str) -> NodeStepInput:
    return whole._build_node_input(replace(whole.chosen.steps[0], key=step), 1, "ann", whole.chosen.shares[0])


@pytest.fixture
def rotated(tmp_path: Path) -> RotatedNode:
    signer = create_authority("etcd-ca")
    signer.pair.write(tmp_path, "ca")
    signer.sign("etcd-1", "a company", hosts=("localhost", "127.0.0.1")).write(tmp_path, "server")
    (tmp_path / "server.key").chmod(0o640)
    return RotatedNode(tmp_path, signer, LocalNodes(), MemoryJournal())


def run(activity: Callable[..., Receipt], task: object) -> Receipt:
    return ActivityEnvironment().run(activity, task)


def test_rotation_replaces_certificate_and_key_and_keeps_the_old_pair(rotated: RotatedNode) -> None:
    whole, old, old_key = rotated.plan, rotated.load(), rotated.key.read_bytes()
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    assert rotated.load() == old
    run(rotated.activities.place, at_node(whole, "lay:a"))
    new = rotated.load()
    new.verify_directly_issued_by(x509.load_pem_x509_certificate((rotated.folder / "ca.crt").read_bytes()))
    assert new.subject == old.subject
    assert new.serial_number != old.serial_number
    key = serialization.load_pem_private_key(rotated.key.read_bytes(), None)
    assert key.public_key() == new.public_key() != old.public_key()
    names = new.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost", "new"]
    assert list(map(str, names.get_values_for_type(x509.IPAddress))) == ["127.0.0.1", "10.0.0.9"]
    for kind in (x509.ExtendedKeyUsage, x509.KeyUsage, x509.BasicConstraints):
        assert new.extensions.get_extension_for_class(kind) == old.extensions.get_extension_for_class(kind)
    assert rotated.key.stat().st_mode & 0o777 == 0o640
    assert (rotated.folder / f"server.key.before-{OPERATION}").read_bytes() == old_key
    assert rotated.names() == {
        *("ca.crt", "ca.key", "server.crt", "server.key"),
        *(f"server.{end}.before-{OPERATION}" for end in ("crt", "key")),
    }
    completed = subprocess.run(
        ["openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", "ca.crt", "server.crt"],
        cwd=rotated.folder, capture_output=True, check=False,
    )  # fmt: skip
    assert completed.stdout == b"server.crt: OK\n", completed.stderr


def test_private_keys_are_in_no_command_and_no_record(rotated: RotatedNode) -> None:
    whole = rotated.plan
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    run(rotated.activities.place, at_node(whole, "lay:a"))
    written = "\n".join((*rotated.nodes.ran, *rotated.journal.acts))
    for key in (rotated.key, rotated.folder / "ca.key"):
        assert key.read_text().splitlines()[1] not in written


def test_undo_after_interrupted_rename_restores_the_old_pair(rotated: RotatedNode) -> None:
    whole, before = rotated.plan, (rotated.cert.read_bytes(), rotated.key.read_bytes())
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    (rotated.folder / f"server.key.before-{OPERATION}").hardlink_to(rotated.key)
    (rotated.folder / f"server.key.quorate-{OPERATION}").rename(rotated.key)
    run(rotated.activities.put_back, at_node(whole, "lay:a"))
    run(rotated.activities.discard, at_cluster(whole, "sign"))
    assert (rotated.cert.read_bytes(), rotated.key.read_bytes()) == before
    assert rotated.names() == {"ca.crt", "ca.key", "server.crt", "server.key"}


def test_signing_goes_on_after_broken_attempt_with_the_same_key(rotated: RotatedNode) -> None:
    whole, staged = rotated.plan, rotated.folder / f"server.key.quorate-{OPERATION}"
    rotated.nodes.breaks = "/dev/stdin"
    with pytest.raises(QuorateError, match="it is broken"):
        run(rotated.activities.sign, at_cluster(whole, "sign"))
    key = staged.read_bytes()
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    assert staged.read_bytes() == key
    assert (rotated.folder / f"server.crt.quorate-{OPERATION}").exists()


def test_signing_refuses_a_certificate_that_was_replaced_since_the_plan(rotated: RotatedNode) -> None:
    whole = rotated.plan
    rotated.signer.sign("etcd-1", hosts=("localhost",)).write(rotated.folder, "server")
    with pytest.raises(Refusal, match="another certificate than the one that was planned"):
        run(rotated.activities.sign, at_cluster(whole, "sign"))
    assert rotated.names() == {"ca.crt", "ca.key", "server.crt", "server.key"}


def test_expired_certificate_is_renewed_for_its_former_duration(rotated: RotatedNode) -> None:
    ended = datetime.now(UTC) - timedelta(days=1)
    rotated.signer.sign("etcd-1", hosts=("localhost",), until=ended).write(rotated.folder, "server")
    whole, old = rotated.plan, rotated.load()
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    run(rotated.activities.place, at_node(whole, "lay:a"))
    new = rotated.load()
    assert new.not_valid_before_utc < datetime.now(UTC) < new.not_valid_after_utc
    ends = x509.load_pem_x509_certificate(rotated.signer.pair.cert).not_valid_after_utc
    assert new.not_valid_after_utc == min(
        new.not_valid_before_utc + (old.not_valid_after_utc - old.not_valid_before_utc), ends
    )


@pytest.mark.slow
def test_pair_of_rsa_authority_is_renewed_with_rsa_key(rotated: RotatedNode) -> None:
    """As kubeadm makes them."""
    script = """
    openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=etcd-ca -keyout ca.key -out ca.crt
    openssl req -newkey rsa:2048 -nodes -subj "/O=a, b+c/CN=etcd-1" -keyout server.key -out server.csr
    openssl x509 -req -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 9 -out server.crt
    """
    subprocess.run(["sh", "-ec", script], cwd=rotated.folder, check=True, capture_output=True)
    whole, old = rotated.plan, rotated.load()
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    run(rotated.activities.place, at_node(whole, "lay:a"))
    new = rotated.load()
    new.verify_directly_issued_by(x509.load_pem_x509_certificate((rotated.folder / "ca.crt").read_bytes()))
    assert new.subject.public_bytes() == old.subject.public_bytes()
    assert isinstance(new.public_key(), rsa.RSAPublicKey)


def test_authority_in_the_inventory_signs_in_the_daemon(rotated: RotatedNode) -> None:
    whole, elsewhere = rotated.plan, rotated.folder / "safe"
    rotated.signer.pair.write(elsewhere, "ca")
    (rotated.folder / "ca.key").unlink()
    share = whole.chosen.shares[0]
    given = AuthorityKey(f"file:{elsewhere}/ca.crt", f"file:{elsewhere}/ca.key")
    share = replace(share, renews=(replace(share.renews[0], signer=given),), authorities=())
    whole = replace(whole, chosen=replace(whole.chosen, shares=(share,)))
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    run(rotated.activities.place, at_node(whole, "lay:a"))
    rotated.load().verify_directly_issued_by(x509.load_pem_x509_certificate(rotated.signer.pair.cert))
    assert not [line for line in rotated.journal.acts if "dgst" in line]


class TestOwnCertificates:
    """Quorate's own pair for etcd and its kubeconfig, in files of its machine."""

    def kubeconfig(self, rotated: RotatedNode) -> bytes:
        rotated.signer.sign("quorate").write(rotated.folder, "client")
        admin = rotated.signer.sign("admin", "system:masters")
        return format_kubeconfig("https://a:6443", rotated.signer.pair.cert, admin, "admin")

    def test_own_pair_and_kubeconfig_are_renewed_in_place(self, rotated: RotatedNode) -> None:
        text, path = self.kubeconfig(rotated), rotated.folder / "admin.conf"
        path.write_bytes(text)
        path.chmod(0o600)
        before = (rotated.folder / "client.crt").read_bytes()
        task = replace(at_cluster(rotated.plan, "own"), kubeconfig=f"file:{path}")
        assert run(rotated.activities.renew_own, task).facts == {}
        pair = [(rotated.folder / f"client.{end}").read_bytes() for end in ("crt", "key")]
        found = parse_kubeconfig(path.read_bytes())
        for cert, key in (pair, (found.certificate.data, found.key.data)):
            made = x509.load_pem_x509_certificate(cert)
            assert serialization.load_pem_private_key(key, None).public_key() == made.public_key()
            made.verify_directly_issued_by(x509.load_pem_x509_certificate(rotated.signer.pair.cert))
        assert pair[0] != before
        assert path.stat().st_mode & 0o777 == 0o600
        again = path.read_bytes()
        run(rotated.activities.renew_own, task)  # after a lost answer
        assert path.read_bytes() == again
        run(rotated.activities.restore_own, task)
        assert path.read_bytes() == text
        assert (rotated.folder / "client.crt").read_bytes() == before

    def test_own_certificate_of_unknown_authority_stays_and_is_reported(self, rotated: RotatedNode) -> None:
        create_authority("another").sign("quorate").write(rotated.folder, "client")
        before = (rotated.folder / "client.crt").read_bytes()
        said = run(rotated.activities.renew_own, at_cluster(rotated.plan, "own")).facts["left"]
        assert said.startswith(f"{rotated.folder}/client.crt was not renewed: ")
        assert said.endswith("has the key of its authority")
        assert (rotated.folder / "client.crt").read_bytes() == before


def test_only_ports_with_tls_are_checked(rotated: RotatedNode) -> None:
    share = rotated.plan.chosen.shares[0]
    both = replace(share, renews=(replace(share.renews[0], uses=("server", "peer")),), peer_urls=("http://a:2380",))
    assert [each.address for each in list_served_pairs(both)] == ["a:2379"]


@pytest.mark.server
def test_running_etcd_shows_new_certificate_without_restart(rotated: RotatedNode) -> None:
    """The check waits for the port, and names it if it shows another certificate."""
    cluster = prepare_etcd("3.6", rotated.folder, ("a",), tls=True, data=None)
    for name in ("server", "client"):
        rotated.signer.sign(name, hosts=("127.0.0.1",)).write(rotated.folder, name)
    rotated.signer.pair.write(rotated.folder, "ca")
    target = cluster.first.target
    whole = rotated.plan
    share = replace(whole.chosen.shares[0], target=target)
    whole = replace(whole, chosen=replace(whole.chosen, shares=(share,)))
    before = rotated.cert.read_text()
    try:
        cluster.start()
        run(rotated.activities.sign, at_cluster(whole, "sign"))
        run(rotated.activities.place, at_node(whole, "lay:a"))
        run(rotated.activities.check, at_node(whole, "check:a"))
        shown = ssl.get_server_certificate(("127.0.0.1", int(target.url.rpartition(":")[2])))
        assert shown.strip() == rotated.cert.read_text().strip() != before.strip()
        cluster.kill()
        late = replace(at_node(whole, "check:a"), patience_s=0)
        with pytest.raises(DidNotConverge, match=f"shows nothing instead of {rotated.cert}"):
            run(rotated.activities.check, late)
    finally:
        cluster.kill()


@pytest.mark.parametrize(("control", "days"), [((StaticPod("kube-apiserver", "/api.yaml"),), 365), ((), 7 * 365)])
def test_pair_of_kubeadm_is_signed_for_a_year_where_etcd_runs_in_units(rotated: RotatedNode, control, days) -> None:
    year, now = timedelta(days=365), datetime.now(UTC)
    begins = now - 7 * year
    signer = sign_authority(build_subject("etcd-ca", ""), rotated.signer.key, (begins, now + 13 * year))
    signer.pair.write(rotated.folder, "ca")
    replace(signer, validity=(begins, now)).sign("kube-apiserver-etcd-client").write(rotated.folder, "server")
    whole = rotated.plan
    whole = replace(whole, chosen=replace(whole.chosen, shares=(replace(whole.chosen.shares[0], control=control),)))
    run(rotated.activities.sign, at_cluster(whole, "sign"))
    run(rotated.activities.place, at_node(whole, "lay:a"))
    assert (rotated.load().not_valid_after_utc - rotated.load().not_valid_before_utc).days == days
