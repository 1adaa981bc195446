"""Single checks of sshd, etcd and the control plane. `ready.py` selects those that a lab must pass."""

import socket
from typing import TYPE_CHECKING, Any

from deploy.lab.clients import api_identity, connect_etcd
from deploy.lab.https import Caller, NoAnswerError

if TYPE_CHECKING:
    from collections.abc import Callable

    from deploy.lab.spec import Lab, Node

Check = tuple[str, "Callable[[], bool]"]

PATIENCE_S = 3
STATIC_PODS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
KUBE_SYSTEM = "/api/v1/namespaces/kube-system/pods/"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/"


def has_ssh_banner(address: str) -> bool:
    try:
        with socket.create_connection((address, 22), PATIENCE_S) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def etcd_healthy(lab: Lab, url: str) -> bool:
    try:
        answer = connect_etcd(lab, url, PATIENCE_S).call("GET", "/health")
    except NoAnswerError:
        return False
    return bool(answer.get("health") == "true")


def ask_api(lab: Lab, url: str, path: str) -> object:
    """Return the answer of the API server, or None if there is none."""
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
