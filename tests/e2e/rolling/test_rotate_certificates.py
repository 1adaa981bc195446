"""Certificates of real members are replaced while they serve, and expired ones bring a cluster back."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from deploy.lab.leaf_certificates import sign_again
from deploy.lab.wreck import expire_certificates
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
PKI = "/etc/etcd/pki"
PORTS = {"server": 2379, "peer": 2380}


def give_authority_key(quorate: QuorateCli) -> None:
    """Put the authority's key on the first node alone, as a cluster made by hand may have it."""
    key = (quorate.lab.folder / "pki" / "ca.key").read_text()
    run_on_node(quorate.lab, f"umask 077; cat >{PKI}/ca.key <<'EOF'\n{key}EOF")


def read_serials(quorate: QuorateCli) -> list[str]:
    """Ask both ports of every member for the certificate that they show."""
    show = "openssl s_client -connect {}:{} -cert {} -key {} </dev/null 2>/dev/null | openssl x509 -noout -serial"
    pair = (f"{PKI}/peer.crt", f"{PKI}/peer.key")
    return [
        run_on_node(quorate.lab, show.format(node.address, port, *pair), number)
        for number, node in enumerate(quorate.lab.nodes)
        for port in PORTS.values()
    ]


def rotate(quorate: QuorateCli, *more: str, exit_code: int = 0) -> dict[str, object]:
    return quorate.json(
        "rotate-certificates", quorate.cluster, "--confirm", quorate.cluster, *more, exit_code=exit_code
    )


def test_rotation_without_authority_key_is_refused_and_with_it_restarts_nothing(bare: QuorateCli) -> None:
    refused = rotate(bare, exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["signer"]  # type: ignore[attr-defined]
    give_authority_key(bare)
    before, started = read_serials(bare), run_on_node(bare.lab, "pidof etcd")
    result = rotate(bare)
    after = read_serials(bare)
    assert result["outcome"] == "rotated"
    assert len({*before, *after}) == len(before) + len(after)
    assert run_on_node(bare.lab, "pidof etcd") == started
    assert bare.backup()["outcome"] == "verified"
    bare.run("inspect", bare.cluster)


def test_expired_certificates_of_all_members_are_renewed_and_cluster_serves_again(bare: QuorateCli) -> None:
    give_authority_key(bare)
    for node in bare.lab.nodes:
        expire_certificates(bare.lab, node)
    assert not bare.json("inspect", bare.cluster, exit_code=3)["quorum"]["holds"]
    assert rotate(bare)["outcome"] == "rotated"
    wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 0)


def test_own_expired_certificate_is_renewed_although_every_member_refuses_it(bare: QuorateCli) -> None:
    give_authority_key(bare)
    own = bare.lab.folder / "pki" / "client.crt"
    own.write_text(sign_again(own.parent, own.read_text(), datetime.now(UTC) - timedelta(days=1)))
    assert not bare.json("inspect", bare.cluster, exit_code=3)["quorum"]["holds"]
    assert rotate(bare)["outcome"] == "rotated"
    assert bare.backup()["outcome"] == "verified"


@pytest.mark.kubeadm
def test_rotation_renews_pairs_of_kubeadm_and_the_kubeconfig(kubeadm: QuorateCli) -> None:
    """Everything that kubeadm signs for etcd, and both of Quorate's own certificates."""
    lab, folder = kubeadm.lab, "/etc/kubernetes/pki"
    files = [f"{folder}/etcd/{name}.crt" for name in ("server", "peer", "healthcheck-client")]
    show = f"cat {' '.join(files)} {folder}/apiserver-etcd-client.crt | grep -A1 BEGIN"
    before, own = run_on_node(lab, show, 2), [path.read_bytes() for path in find_own_files(kubeadm)]
    started = run_on_node(lab, "pidof etcd kube-apiserver", 2)
    result = rotate(kubeadm)
    assert result["outcome"] == "rotated"
    new_end, old_pairs, kubernetes = result["findings"]
    assert new_end.startswith("the first of the new certificates ends")
    assert old_pairs.startswith("the old pairs stay valid")
    assert f"{folder}/apiserver.crt" in kubernetes
    assert "apiserver-etcd-client" not in kubernetes
    assert "kubeadm certs renew all" in kubernetes
    authority = kubeadm.json("rotate-authority", kubeadm.cluster, "--dry-run")["plan"]
    assert len(authority["afterwards"]) == 2, "no process is locked out, and no file stays"
    assert run_on_node(lab, "pidof etcd kube-apiserver", 2) == started
    kept = run_on_node(lab, f"find {folder} -name '*.before-{result['operation']}' | wc -l", 2)
    assert kept == "8"
    assert run_on_node(lab, show, 2) != before
    now = [path.read_bytes() for path in find_own_files(kubeadm)]
    assert [old == new for old, new in zip(own, now, strict=True)] == [False, False]
    kubeadm.backup()  # tidy removes no last copy before there is a newer backup
    rows = kubeadm.json("tidy", kubeadm.cluster, "--older-than", "1s", "--confirm", kubeadm.cluster)
    assert rows["outcome"] == "tidied"


def find_own_files(quorate: QuorateCli) -> list[Path]:
    return [quorate.lab.folder / "pki" / "client.crt", quorate.lab.folder / "admin.kubeconfig"]
