"""A member of kubeadm's shape is drilled and replaced: etcd is a static pod, and its program is in an image."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from deploy.lab.lab import READY_S, wreck
from deploy.lab.ready import await_ready
from deploy.lab.supervised import get_supervisor
from deploy.lab.wreck import get_container
from tests.support.e2e.drills import assert_drill_is_complete, assert_drill_keeps_manifests, list_volume_in_fstab
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.replaced_member import assert_member_replaced, replace_member, write_meanwhile
from tests.support.waiting import wait_until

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


def test_drill_of_a_lost_member_on_static_pods_leaves_manifests_unchanged(kubeadm: QuorateCli) -> None:
    assert_drill_keeps_manifests(kubeadm, "member-loss")


def test_static_pod_comes_back_by_itself_after_the_reboot_of_a_drill(kubeadm: QuorateCli) -> None:
    lab, drills = kubeadm.lab, {"allowed": True, "extra_faults": ["reboot"]}
    list_volume_in_fstab(lab)

    def list_ended():
        return [each for each in (get_container(lab, node) for node in lab.nodes) if each.status == "exited"]

    with temporary_cluster_fields(kubeadm, drills=drills), ThreadPoolExecutor() as threads:
        drill = threads.submit(kubeadm.json, "drill", "start", "member-reboot", kubeadm.cluster)
        wait_until(lambda: drill.done() or bool(list_ended()), 300, poll_s=0.5)
        for container in list_ended():  # a reboot ends a container
            container.start()
        result = drill.result()
    assert "stage 1: rebooted" in [each["id"] for each in result["checks"]]
    assert_drill_is_complete(kubeadm, result)
