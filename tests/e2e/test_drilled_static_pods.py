"""A member of kubeadm's shape is drilled and replaced: etcd is a static pod, and its program is in an image."""

import pytest

from deploy.lab.lab import READY_S, wreck
from deploy.lab.ready import await_ready
from deploy.lab.supervised import get_supervisor
from tests.support.e2e.drills import assert_drill_passes
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.replaced_member import assert_member_replaced, replace_member, write_meanwhile

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"


def test_static_pod_member_is_replaced_with_program_of_its_image(kubeadm: QuorateCli) -> None:
    """Its manifest comes back byte for byte, and every API server is ready."""
    made = kubeadm.lab
    node = made.nodes[1]
    number = made.nodes.index(node)
    manifest = run_on_node(made, f"sha256sum {MANIFEST}", number)
    with write_meanwhile(made, node) as writer:
        wreck(made, "wipe", node.name)
        result = replace_member(kubeadm, node.name)
    assert_member_replaced(kubeadm, result, node, get_supervisor(made.spec).data_dir)
    assert writer.lost(node) == []
    assert run_on_node(made, f"sha256sum {MANIFEST}", number) == manifest
    await_ready(made, READY_S)  # the API server of that node may need two minutes to connect to its member again
    assert kubeadm.json("inspect", made.name)["findings"] == []


@pytest.mark.parametrize(
    "scenario",
    [
        "quorum-loss",
        "leader-failover",
        "network-partition",
        "member-loss",
        "data-loss",
    ],
)
def test_drill_scenario_on_static_pods_leaves_manifests_unchanged(kubeadm: QuorateCli, scenario: str) -> None:
    """Whatever supervises etcd: a manifest is moved away and comes back byte for byte."""
    before = manifests(kubeadm)
    assert_drill_passes(kubeadm, scenario)
    assert manifests(kubeadm) == before
    # A scheduler that loses its lease in the drill ends, and the kubelet starts it again after a pause.
    assert kubeadm.json("inspect", kubeadm.cluster, "--wait")["findings"] == []


def manifests(quorate: QuorateCli) -> list[str]:
    """Their sums by node; those that were moved away are none."""
    asked = "cd /etc/kubernetes/manifests && sha256sum *"
    return [run_on_node(quorate.lab, asked, number) for number in range(len(quorate.lab.nodes))]
