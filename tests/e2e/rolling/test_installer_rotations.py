"""Certificates and authorities of clusters that Kubespray and cfssl have made, on real nodes."""

import time
from collections.abc import Iterator

import pytest

from activities.adapters.crypto.x509 import X509Reader
from deploy.lab import cfssl, kubespray
from deploy.lab.lab import Node
from quorate.node.facts.certificates import YEAR_S
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import assert_whole, begin_runbook, on_node, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
# etcdctl as a person uses it on a node of Kubespray: with the variables of etcd's own file.
HEALTH = "export $(grep ^ETCDCTL_ /etc/etcd.env); ETCDCTL_ENDPOINTS={} etcdctl --command-timeout=30s endpoint health"
# An authority of version 1, a peer pair for servers alone beside one for clients, and a client port for gRPC alone.
RARE_SETTINGS = """cd /etc/etcd/pki
openssl x509 -x509toreq -in ca.crt -signkey ca.key | openssl x509 -req -signkey ca.key -days 900 -out ca.new
mv ca.new ca.crt; cp -p peer.crt dial.crt; cp -p peer.key dial.key
printf 'extendedKeyUsage=serverAuth\\nsubjectAltName=IP:{address}\\n' >/run/ext
openssl req -new -key peer.key -subj /CN=peer |
  openssl x509 -req -CA ca.crt -CAkey ca.key -days 365 -extfile /run/ext >peer.crt
mkdir -p /etc/systemd/system/etcd.service.d
cat >/etc/systemd/system/etcd.service.d/rare.conf <<EOF
[Service]
Environment=ETCD_PEER_CLIENT_CERT_FILE=$PWD/dial.crt ETCD_PEER_CLIENT_KEY_FILE=$PWD/dial.key
Environment=ETCD_LISTEN_CLIENT_HTTP_URLS=https://{address}:2385
EOF
systemctl daemon-reload; systemctl restart etcd; openssl x509 -noout -text -in ca.crt"""


@pytest.fixture(scope="module")
def sprayed() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("spray", members=3, etcd="3.5", shape="kubespray")


@pytest.fixture(scope="module")
def relative() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("cfssl", members=3, shape="cfssl")


@pytest.fixture(scope="module")
def single() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("rare", members=1)


def read_years_left(quorate: QuorateCli, node: Node, path: str) -> int:
    found = X509Reader().read(on_node(quorate, node, f"cat {path}"))
    assert found
    return round((found.not_after - time.time()) / YEAR_S)


def assert_both_clusters_serve(quorate: QuorateCli) -> None:
    for node in quorate.lab.nodes:
        on_node(quorate, node, HEALTH.format(f"{node.client_url},{kubespray.get_events_url(node)}"))


def test_kubespray_keeps_its_etcd_for_events_through_both_rotations(sprayed: QuorateCli) -> None:
    first, second, _ = sprayed.lab.nodes
    assert_whole(sprayed, run_runbook(sprayed, "rotate-certificates"), "rotated")
    result = work.rotate_authority(sprayed)
    assert_both_clusters_serve(sprayed)
    assert read_years_left(sprayed, first, f"{kubespray.SSL}/member-{first.name}.pem") == 100
    (staying,) = (each for each in result["findings"] if "stay with the old authority" in each)
    assert f"{kubespray.SSL}/member-{second.name}.pem" in staying.partition(f" on {first.name}")[0]


def test_cancel_in_the_last_phase_lets_the_etcd_for_events_trust_the_old_authority(sprayed: QuorateCli) -> None:
    with begin_runbook(sprayed, "rotate-authority") as running:
        assert running.reach(f"distrust:{sprayed.lab.nodes[1].name}")
        sprayed.run("cancel", running.operation)
        assert_whole(sprayed, running.finish(9), "undone")
    assert_both_clusters_serve(sprayed)


def test_kubespray_is_refused_by_name_for_what_cannot_be_restarted(sprayed: QuorateCli) -> None:
    node = sprayed.lab.nodes[0]
    on_node(sprayed, node, f"systemd-run --unit=exporter --setenv=CA={kubespray.SSL}/ca.pem sleep 600")
    try:
        (gate,) = sprayed.json("rotate-authority", sprayed.cluster, "--dry-run", exit_code=4)["refusals"]
    finally:
        on_node(sprayed, node, "systemctl stop exporter")
    assert gate["evidence"].startswith(f"exporter.service on {node.name} uses {kubespray.SSL}/ca.pem")


def test_kubespray_unit_that_starts_a_container_is_refused_by_doctor_and_plans(sprayed: QuorateCli) -> None:
    node, folder = sprayed.lab.nodes[0], "/run/systemd/system/etcd.service.d"
    unit = r"[Service]\nExecStart=\nExecStart=/run/etcd\n"
    script = r"#!/bin/bash\n/usr/bin/docker run --net=host etcd\n"
    on_node(sprayed, node, f"mkdir -p {folder}; printf '{unit}' >{folder}/docker.conf; printf '{script}' >/run/etcd")
    on_node(sprayed, node, "chmod +x /run/etcd; systemctl daemon-reload")
    try:
        doctor = sprayed.run("doctor", "--verbose", sprayed.cluster)
        assert doctor.returncode
        assert "etcd.service starts etcd in a container of docker" in doctor.stdout
        for words in (("plan", "restore", sprayed.cluster), ("maintain", sprayed.cluster, "--dry-run")):
            assert "in a container of docker" in sprayed.json(*words, exit_code=4)["error"]["message"]
    finally:
        on_node(sprayed, node, f"rm {folder}/docker.conf /run/etcd; systemctl daemon-reload")


def test_one_pair_at_relative_paths_is_seen_renewed_and_joined_with(relative: QuorateCli) -> None:
    node, path = relative.lab.nodes[2], cfssl.resolve_path(cfssl.CERT)
    assert path in relative.run("inspect", relative.cluster, "-o", "json").stdout
    assert_whole(relative, run_runbook(relative, "rotate-certificates"), "rotated")
    assert read_years_left(relative, node, path) == 50
    on_node(relative, node, f"systemctl stop etcd; rm -r {cfssl.DATA_DIR}/member")
    assert_whole(relative, run_runbook(relative, "replace-member", node.name), "replaced")
    work.rotate_authority(relative)
    assert read_years_left(relative, node, path) == 50


def test_authority_of_version_1_is_replaced_at_ports_with_rare_settings(single: QuorateCli) -> None:
    (node,), key = single.lab.nodes, (single.lab.folder / "pki" / "ca.key").read_text()
    on_node(single, node, f"umask 077; cat >/etc/etcd/pki/ca.key <<'EOF'\n{key}EOF")
    assert "Version: 1" in on_node(single, node, RARE_SETTINGS.format(address=node.address))
    assert_whole(single, run_runbook(single, "rotate-certificates"), "rotated")
    work.rotate_authority(single)
