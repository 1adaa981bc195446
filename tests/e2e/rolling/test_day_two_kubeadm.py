"""The runbooks between two disasters on a cluster of kubeadm."""

from collections.abc import Iterator

import pytest

from deploy.lab.binaries import ETCD
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import SYSTEM_MAPS, call_api, list_members, on_node

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


@pytest.fixture(scope="module")
def stacked() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab(
        "j", members=1, control_plane="static-pods", spares=3, sandbox=True, next_etcd="3.7"
    )


def test_preflight_measures_a_static_pod_and_a_node_without_etcd(stacked: QuorateCli) -> None:
    work.run_preflight(stacked, "dd")


def test_static_pod_is_neither_started_nor_renumbered_behind_kubeadm(stacked: QuorateCli) -> None:
    node = list_members(stacked)[0]
    assert work.list_refusals(stacked, "start-member", node.name) == ["not-failed"]
    with work.temporary_inventory(stacked):
        work.renumber(stacked, node)
        assert "stacked" in work.list_refusals(stacked, "update-member", node.name)


def test_kubeadm_joins_new_nodes_and_old_ones_stop(stacked: QuorateCli) -> None:
    work.grow(stacked, 2)
    work.migrate(stacked, list_members(stacked)[1:2])
    assert "endpoint" in work.list_refusals(stacked, "scale", *work.remove_options(list_members(stacked)[:2]))
    work.shrink(stacked, list_members(stacked)[1:])


def test_kubeadm_signs_with_the_new_authority(stacked: QuorateCli) -> None:
    work.rotate_authority(stacked)
    renew = "kubeadm certs renew etcd-server --config /etc/kubernetes/kubeadm.yaml"
    verify = "cd /etc/kubernetes/pki/etcd; openssl verify -CAfile ca.crt server.crt"
    assert on_node(stacked, list_members(stacked)[0], f"{renew}; {verify}").endswith("OK")


def test_static_pod_is_upgraded_and_kubeadm_knows_its_image(stacked: QuorateCli) -> None:
    work.upgrade(stacked, ETCD["3.7"].version)
    node, config = list_members(stacked)[0], call_api(stacked, "GET", f"{SYSTEM_MAPS}/kubeadm-config")
    assert f"imageTag: {ETCD['3.7'].version}-0" in config["data"]["ClusterConfiguration"]
    assert on_node(stacked, node, "ls -A /etc/kubernetes/manifests | grep etcd") == "etcd.yaml"
