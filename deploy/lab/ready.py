"""Whether a lab answers: etcd, SSH, the control plane, the store."""

from __future__ import annotations

import socket
import time
from functools import partial
from typing import TYPE_CHECKING, Any

from deploy.lab import kubespray, s3
from deploy.lab.distributions import find_distribution, get_loopback_url
from deploy.lab.errors import LabError
from deploy.lab.https import TIMEOUT_S, Caller, Identity, NoAnswerError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from deploy.lab.etcd_grpc import GrpcCaller
    from deploy.lab.spec import Lab, Node

    EtcdCaller = Caller | GrpcCaller

Check = tuple[str, "Callable[[], bool]"]

PATIENCE_S = 3
STATIC_PODS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
KUBE_SYSTEM = "/api/v1/namespaces/kube-system/pods/"
ADMINS = "kubeadm:cluster-admins"  # a group and its ClusterRoleBinding
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/"


def list_checks(lab: Lab) -> Iterator[Check]:
    """Everything a lab is waited for, in words."""
    for node in lab.machines:
        yield f"{node.name}: sshd", partial(has_ssh_banner, node.address)
    for node in () if get_loopback_url(lab.spec) else lab.nodes:  # else its API server is the sign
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
    for name in ("kube-controller-manager", "kube-scheduler"):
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


def has_ssh_banner(address: str) -> bool:
    try:
        with socket.create_connection((address, 22), PATIENCE_S) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def etcd_identity(lab: Lab) -> Identity:
    return Identity(lab.etcd.ca, lab.etcd.cert, lab.etcd.key)


def api_identity(lab: Lab) -> Identity:
    """The administrator's, also kept beside the kubeconfig."""
    folder = lab.folder / "pki" / "kubernetes"
    return Identity(str(folder / "ca.crt"), str(folder / "admin.crt"), str(folder / "admin.key"))


def connect_etcd(lab: Lab, url: str, timeout_s: float = TIMEOUT_S) -> EtcdCaller:
    """Connect to a member. A distribution may have no JSON gateway at its client port."""
    if lab.spec.control_plane != "distribution":
        return Caller(url, etcd_identity(lab), timeout_s)
    from deploy.lab.etcd_grpc import (
        GrpcCaller,
    )  # late: grpc reads its settings from the environment when it is loaded

    return GrpcCaller(url, etcd_identity(lab), timeout_s)


def etcd_healthy(lab: Lab, url: str) -> bool:
    try:
        answer = connect_etcd(lab, url, PATIENCE_S).call("GET", "/health")
    except NoAnswerError:
        return False
    return bool(answer.get("health") == "true")


def ask_api(lab: Lab, url: str, path: str) -> object:
    """What the API server says, or None."""
    try:
        return Caller(url, api_identity(lab), PATIENCE_S).call("GET", path)
    except NoAnswerError:
        return None


def api_ready(lab: Lab, url: str) -> bool:
    return ask_api(lab, url, "/readyz") == "ok"


def has_default(lab: Lab) -> bool:
    return ask_api(lab, lab.api_nodes[0].api_url, "/api/v1/namespaces/default") is not None


def has_lease_holder(lab: Lab, name: str) -> bool:
    lease = ask_api(lab, lab.api_nodes[0].api_url, LEASES + name)
    return isinstance(lease, dict) and bool(lease["spec"].get("holderIdentity"))


def node_ready(lab: Lab, node: Node) -> bool:
    found = ask_api(lab, node.api_url, f"/api/v1/nodes/{node.name}")
    return isinstance(found, dict) and is_node_ready(found)


def is_node_ready(node: dict[str, Any]) -> bool:
    return any(each["type"] == "Ready" and each["status"] == "True" for each in node["status"].get("conditions", ()))


def has_mirror_pods(lab: Lab, node: Node) -> bool:
    """Tell whether the kubelet reports every static pod as running."""
    found = (ask_api(lab, node.api_url, f"{KUBE_SYSTEM}{pod}-{node.name}") for pod in STATIC_PODS)
    return all(isinstance(pod, dict) and pod["status"]["phase"] == "Running" for pod in found)
