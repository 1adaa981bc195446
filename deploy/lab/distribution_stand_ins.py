"""The stand-ins for k0s and RKE2, whose real programs no package registry has. They run the lab's own programs."""

from functools import partial
from typing import TYPE_CHECKING

from deploy.lab import image, k0s, pod_images, rke2
from deploy.lab.binaries import CONTROL_PLANE, CRICTL, NODE_AGENT, make_recipe
from deploy.lab.checks import node_ready
from deploy.lab.distribution import LabDistribution
from deploy.lab.etcd_release import etcd_programs

if TYPE_CHECKING:
    from collections.abc import Iterator

    from docker import DockerClient

    from deploy.lab.checks import Check
    from deploy.lab.process import Say
    from deploy.lab.spec import Lab, LabSpec

POD_PARTS = (CONTROL_PLANE, NODE_AGENT, CRICTL)


def make_k0s_parts(_spec: LabSpec, client: DockerClient, say: Say) -> str:
    make_recipe(CONTROL_PLANE, say=say)
    return image.derive_image(client, "k0s-node", image.node_image(client, say), image.HERE / "k0s_node", say)


def make_rke2_parts(spec: LabSpec, client: DockerClient, say: Say) -> str:
    for recipe in POD_PARTS:
        make_recipe(recipe, say=say)
    name = image.pod_node_image(client, say)
    pod_images.make_pod_images(client, name, spec, say)
    return name


def list_kubelet_checks(lab: Lab) -> Iterator[Check]:
    for node in lab.nodes:
        yield f"{node.name}: a Node that is ready", partial(node_ready, lab, node)


K0S = LabDistribution(
    unit=k0s.UNIT,
    data_dir=k0s.DATA_DIR,
    make_parts=make_k0s_parts,
    list_programs=lambda spec: [etcd_programs(spec), CONTROL_PLANE.folder],
    list_files=k0s.list_files,
    list_blank_files=lambda _spec: [],
    set_up=lambda _lab: None,
    list_checks=lambda _lab: (),
    loopback_url=k0s.CLIENT_URL,
)
RKE2 = LabDistribution(
    unit=rke2.UNIT,
    data_dir=rke2.DATA_DIR,
    make_parts=make_rke2_parts,
    list_programs=lambda spec: [*(recipe.folder for recipe in POD_PARTS), pod_images.get_folder(spec)],
    list_files=rke2.list_files,
    list_blank_files=lambda _spec: [],
    set_up=lambda _lab: None,
    list_checks=list_kubelet_checks,
)
