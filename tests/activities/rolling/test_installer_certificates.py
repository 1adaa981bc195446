"""Authorities in every form that etcd accepts are read and sign; all are made by the real openssl in a folder."""

import subprocess
import time
from pathlib import Path

import pytest

from activities.adapters.crypto.x509 import X509Composer, X509Reader
from activities.adapters.etcd.connection import ClientIdentity, explain_tls_refusal
from activities.cluster.certificate_survey import NodeCertificateReader
from activities.cluster.node_details import add_unread_certificates
from quorate.node.facts.probe import NodeState
from quorate.node.tls.leaf_files import NodeLeaves
from quorate.node.tls.leaf_renewal import build_handshake
from quorate.remote.command import build_node
from tests.support.etcd.etcd_processes import prepare_etcd
from tests.support.node.local_node import LocalNodes
from tests.support.rolling.rolling_states import etcd_node, settings
from worker.runtime.temporal_server import find_free_port

CLUSTER = settings()
NODE = build_node("demo", CLUSTER, CLUSTER.members[0])
FLAGS = ("--trusted-ca-file=./ca.crt", "--cert-file=server.crt", "--key-file=server.key")
TOOLS = """
ask() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -subj /CN=$1 -out csr; }
sign() { echo "$3" >ext; ask $1
  openssl x509 -req -in csr -CA $2.crt -CAkey $2.key -days 90 -extfile ext -out $1.crt; }
root() { echo basicConstraints=CA:TRUE >ext
  ask $1; openssl x509 -req -in csr -signkey $1.key -days 99 -extfile ext -out $1.crt; }
middle() { sign $1 $2 basicConstraints=CA:TRUE; }
pair() { sign $1 $2 subjectAltName=IP:127.0.0.1; }
"""
PAIRS = "pair server $by; pair client $by"
# Each form leaves what etcd trusts in ca.crt, and names the authority that has signed the pairs in `by`.
FORMS = {
    "version 1": f"by=ca; ask ca; openssl x509 -req -in csr -signkey ca.key -days 99 -out ca.crt; {PAIRS}",
    "second of a bundle": f"by=ca; root ca; root other; {PAIRS}; cat ca.crt >>other.crt; mv other.crt ca.crt",
    "intermediate in the pair": (
        f"by=sub; root ca; middle sub ca; {PAIRS}; cat sub.crt >>server.crt; cat sub.crt >>client.crt; rm ca.key"
    ),
    "intermediate in the bundle": f"by=sub; root ca; middle sub ca; {PAIRS}; cat sub.crt >>ca.crt",
    "intermediate alone": f"by=ca; root top; middle ca top; {PAIRS}; rm top.*",
}


def make(folder: Path, script: str) -> None:
    subprocess.run(("sh", "-ec", TOOLS + script), cwd=folder, check=True, capture_output=True)


def read_node(folder: Path, given: str = "", **unit: object) -> NodeLeaves:
    seen = etcd_node("a", flags=FLAGS, folder=str(folder), **{"pid": 0} | unit)
    return NodeCertificateReader(LocalNodes(), X509Reader(), NODE).read(CLUSTER, seen, given)


def renew(folder: Path, authorities: str, key: bytes, successor: str = "") -> None:
    composer, old = X509Composer(), (folder / "server.crt").read_text()
    private, public = composer.make_key(old)
    unsigned = composer.compose(old, public, authorities, (), time.time(), successor)
    (folder / "server.crt").write_text(unsigned.complete(composer.sign(unsigned.body, key)))
    (folder / "server.key").write_bytes(private)


@pytest.mark.server
@pytest.mark.parametrize("form", FORMS)
def test_etcd_serves_quorate_with_a_pair_renewed_under_each_form_of_authority(tmp_path: Path, form: str) -> None:
    cluster = prepare_etcd("3.6", tmp_path, ("a",), tls=True, data=None)
    make(tmp_path, FORMS[form])
    found = read_node(tmp_path)
    signer = found.signers[found.leaves[0].issuer]
    renew(tmp_path, Path(signer.cert).read_text(), Path(signer.key).read_bytes())
    try:
        cluster.start()
        port, authorities = int(cluster.first.target.url.rpartition(":")[2]), (tmp_path / "ca.crt").read_bytes()
        identity = ClientIdentity("client", *((tmp_path / f"client.{end}").read_bytes() for end in ("crt", "key")))
        assert explain_tls_refusal("127.0.0.1", port, name="127.0.0.1", ca=authorities, identity=identity) is None
    finally:
        cluster.kill()


def test_successor_of_an_authority_of_version_1_is_an_authority(tmp_path: Path) -> None:
    make(tmp_path, FORMS["version 1"])
    found, former = read_node(tmp_path), (tmp_path / "ca.crt").read_text()
    assert found.leaves[0].issuer in found.roots
    key, successor = X509Composer().make_authority(former, time.time())
    renew(tmp_path, former, key, successor)
    (tmp_path / "ca.crt").write_text(successor)
    make(tmp_path, "openssl verify -CAfile ca.crt server.crt")
    assert X509Reader().read(successor).authority


def test_intermediate_authority_that_only_the_inventory_has_is_the_issuer(tmp_path: Path) -> None:
    make(tmp_path, "root ca; middle sub ca; pair server sub; mkdir safe; mv sub.* safe")
    given = (tmp_path / "safe/sub.crt").read_text()
    assert read_node(tmp_path, given).leaves[0].issuer == X509Reader().read(given).public_key


def test_pair_for_etcdctl_is_renewed_and_other_files_and_users_are_found(tmp_path: Path) -> None:
    make(tmp_path, "root ca; root other; pair server ca; pair admin ca; pair copy ca; pair foreign other")
    variables = {"ETCDCTL_CERT": "admin.crt", "ETCDCTL_KEY": f"{tmp_path}/admin.key"}
    waiter = ("sh", "-c", "read -r line", "waiter")
    with (
        subprocess.Popen(waiter, stdin=subprocess.PIPE, env=variables, cwd=tmp_path) as member,
        subprocess.Popen((*waiter, f"--cert={tmp_path}/copy.crt"), stdin=subprocess.PIPE) as client,
    ):
        found = read_node(tmp_path, pid=member.pid)
    assert [(each.place.use, Path(each.place.cert).name) for each in found.leaves] == [
        ("server", "server.crt"),
        ("client", "admin.crt"),
    ]
    assert [Path(path).name for path, by in found.beside.items() if by == found.leaves[0].issuer] == ["copy.crt"]
    assert [each.pid for each in found.users] == [client.pid]


def test_survey_reads_certificates_at_relative_paths_and_names_missing_ones(tmp_path: Path) -> None:
    make(tmp_path, "root ca; pair server ca")
    seen: NodeState = etcd_node("a", flags=(*FLAGS, "--peer-cert-file=lost.crt"), folder=str(tmp_path))
    signs = add_unread_certificates(LocalNodes(), NODE, CLUSTER, seen).signs
    assert signs.pems == {str(path): (path.read_text(),) for path in (tmp_path / "server.crt", tmp_path / "ca.crt")}
    assert signs.absent == (f"{tmp_path}/lost.crt",)


@pytest.mark.server
@pytest.mark.parametrize("minor", ["3.5", "3.6"])
@pytest.mark.parametrize("grpc_alone", [False, True])
def test_handshake_tells_whom_a_client_port_trusts(tmp_path: Path, minor: str, grpc_alone: bool) -> None:
    cluster = prepare_etcd(minor, tmp_path, ("a",), tls=True, data=None)
    make(tmp_path, "root other; pair stranger other")
    cluster.first.argv += [f"--listen-client-http-urls=https://127.0.0.1:{find_free_port()}"] * grpc_alone

    def is_accepted(*pair: str) -> bool:
        command = build_handshake(cluster.first.target.url.removeprefix("https://"), pair)
        return bool(subprocess.check_output(command.argv, cwd=tmp_path))

    try:
        cluster.start()
        assert is_accepted("client.crt", "client.key")
        assert not is_accepted("stranger.crt", "stranger.key")
        assert not is_accepted()
    finally:
        cluster.kill()


def test_survey_reads_the_certificate_that_etcd_has_made_itself(tmp_path):
    make(tmp_path, "root ca; pair server ca; mkdir -p fixtures/peer; cp server.crt fixtures/peer/cert.pem")
    cluster = CLUSTER.model_copy(update={"etcd": CLUSTER.etcd.model_copy(update={"data_dir": str(tmp_path)})})
    seen = etcd_node("a", flags=("--peer-auto-tls", "--auto-tls"))
    signs = add_unread_certificates(LocalNodes(), NODE, cluster, seen).signs
    assert (list(signs.pems), signs.absent) == ([f"{tmp_path}/fixtures/peer/cert.pem"], ())
