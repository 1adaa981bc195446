"""Whether a lab answers: etcd, SSH, the control plane, the store."""

import time
from functools import partial
from typing import TYPE_CHECKING

from deploy.lab import kubespray, s3
from deploy.lab.checks import (
    KUBE_SYSTEM,
    LEASES,
    STATIC_PODS,
    Check,
    api_ready,
    ask_api,
    etcd_healthy,
    has_default,
    has_lease_holder,
    has_mirror_pods,
    has_ssh_banner,
    is_node_ready,
    node_ready,
)
from deploy.lab.clients import api_identity, connect_etcd, etcd_identity
from deploy.lab.distributions import find_distribution, get_loopback_url
from deploy.lab.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.spec import Lab


__all__ = [
    "ADMINS",
    "KUBE_SYSTEM",
    "LEASES",
    "STATIC_PODS",
    "Check",
    "api_identity",
    "api_ready",
    "ask_api",
    "await_ready",
    "connect_etcd",
    "etcd_healthy",
    "etcd_identity",
    "find_unready",
    "has_default",
    "has_lease_holder",
    "has_mirror_pods",
    "has_ssh_banner",
    "is_node_ready",
    "list_checks",
    "node_ready",
]

ADMINS = "kubeadm:cluster-admins"  # a group and its ClusterRoleBinding
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/"


def list_checks(lab: Lab) -> Iterator[Check]:
    """Everything a lab is waited for, in words."""
    for node in lab.machines:
        yield f"{node.name}: sshd", partial(has_ssh_banner, node.address)
    has_open_etcd = not get_loopback_url(lab.spec) and lab.spec.variant != "sqlite"
    for node in lab.nodes if has_open_etcd else ():  # else its API server is the sign
        yield f"{node.name}: etcd", partial(etcd_healthy, lab, node.client_url)
    for node in lab.nodes if lab.spec.shape == "kubespray" else ():
        yield f"{node.name}: etcd for events", partial(etcd_healthy, lab, kubespray.get_events_url(node))
    if lab.kubeconfig:
        yield from control_plane_checks(lab)
    if lab.spec.control_plane == "static-pods":
        yield from pod_checks(lab)
    if distribution := find_distribution(lab.spec):
        yield from distribution.list_checks(lab)
    yield "S3 server", partial(s3.is_answering, lab.folder / "s3", lab.s3)


def control_plane_checks(lab: Lab) -> Iterator[Check]:
    """Every API server, one leader of each kind, and the namespace that comes last."""
    for node in lab.api_nodes:
        yield f"{node.name}: kube-apiserver", partial(api_ready, lab, node.api_url)
    for name in () if lab.spec.variant == "sqlite" else ("kube-controller-manager", "kube-scheduler"):  # no election
        yield f"{name}: a leader", partial(has_lease_holder, lab, name)
    yield "namespace default", partial(has_default, lab)


def pod_checks(lab: Lab) -> Iterator[Check]:
    """What a kubelet tells of its node and of the pods it runs by itself."""
    for node in lab.nodes:
        yield f"{node.name}: a Node that is ready", partial(node_ready, lab, node)
        yield f"{node.name}: {len(STATIC_PODS)} mirror pods", partial(has_mirror_pods, lab, node)


def admin_checks(lab: Lab) -> Iterator[Check]:
    """What kubeadm gives administrators, once: a cluster that starts empty does not have it again."""
    if lab.spec.control_plane == "static-pods":
        yield (
            f"ClusterRoleBinding {ADMINS}",
            lambda: ask_api(lab, lab.api_nodes[0].api_url, BINDINGS + ADMINS) is not None,
        )


def find_unready(lab: Lab) -> str:
    """The first thing that does not answer, or nothing."""
    return next((what for what, holds in list_checks(lab) if not holds()), "")


def await_ready(lab: Lab, deadline_s: float, *, new: bool = False) -> None:
    """Look at each until it answers; those that answered once are not asked again."""
    began = time.monotonic()
    for what, holds in (*list_checks(lab), *(admin_checks(lab) if new else ())):
        while not holds():
            if time.monotonic() - began > deadline_s:
                raise LabError(
                    f"{what} does not answer after {deadline_s:.0f} s; look with `docker exec`, or `down` it"
                )
            time.sleep(0.1)
