"""Pods beside the static ones, and what a command prints on every node of a lab of kubeadm's shape."""

from deploy.lab.https import Caller
from deploy.lab.lab import Lab, node_exec
from deploy.lab.pod_images import list_images
from deploy.lab.ready import api_identity

MANIFEST_DIR = "/etc/kubernetes/manifests"


def run_on_all_nodes(made: Lab, *argv: str) -> dict[str, str]:
    """What a command prints on every node."""
    return {node.name: node_exec(made, node.name, argv)[1] for node in made.nodes}


def start_pod(made: Lab, name: str) -> None:
    """Straight onto the first node, of an image that is there, tolerating whatever a control plane's node repels."""
    pause = next(image for image in list_images(made.spec) if image.name == "pause").reference
    spec = {
        "nodeName": made.nodes[0].name,
        "containers": [{"name": name, "image": pause, "imagePullPolicy": "Never"}],
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
    }
    body = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    Caller(made.nodes[0].api_url, api_identity(made)).call("POST", "/api/v1/namespaces/default/pods", body)


def list_containers(made: Lab, name: str, namespace: str = "default") -> list[str]:
    """The ids of those that run on the first node."""
    label = f"io.kubernetes.pod.namespace={namespace}"
    return node_exec(made, made.nodes[0].name, ["crictl", "ps", "-q", "--label", label, "--name", f"^{name}$"])[
        1
    ].split()
