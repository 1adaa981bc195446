"""Pods that show whether a Node works, and a volume on the disk of one Node."""

from typing import TYPE_CHECKING, Any

from deploy.lab.clients import api_identity
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.node_access import run_checked
from deploy.lab.pod_images import BUSYBOX
from deploy.lab.process import poll_until

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node

NAMESPACE = "/api/v1/namespaces/default"
VOLUME, VOLUME_PATH, VOLUME_TEXT = "lab-volume", "/var/lib/lab-volume", "kept"
HOSTNAME_LABEL = "kubernetes.io/hostname"
POD_S = 180


def connect_api(lab: Lab) -> Caller:
    return Caller(lab.nodes[0].api_url, api_identity(lab), 30)


def create_volume(lab: Lab, node: Node) -> None:
    """Make a claim and its volume as the provisioner of `local-path` does, which no package registry has."""
    fill_volume(lab, node)
    shared, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-path"}, {"storage": "1Mi"}
    term = {"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": [node.name]}]}
    volume = {
        "capacity": size,
        "local": {"path": VOLUME_PATH},
        "persistentVolumeReclaimPolicy": "Delete",
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    api, metadata, claim = connect_api(lab), {"name": VOLUME}, {"resources": {"requests": size}}
    api.call("POST", "/api/v1/persistentvolumes", {"metadata": metadata, "spec": {**shared, **volume}})
    api.call("POST", f"{NAMESPACE}/persistentvolumeclaims", {"metadata": metadata, "spec": {**shared, **claim}})


def fill_volume(lab: Lab, node: Node) -> None:
    run_checked(lab, node, "sh", "-c", f"mkdir -p {VOLUME_PATH} && echo {VOLUME_TEXT} > {VOLUME_PATH}/text")


def read_volume_in_pod(lab: Lab) -> None:
    container = {
        "args": ["grep", VOLUME_TEXT, "/data/text"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    run_pod(lab, container, {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": VOLUME}}]})


def run_pod_on(lab: Lab, node: Node, *words: str) -> None:
    run_pod(lab, {"args": words}, {"nodeSelector": {HOSTNAME_LABEL: node.name}})


def run_pod(lab: Lab, container: dict[str, Any], spec: dict[str, Any]) -> None:
    """Let the scheduler place a pod that runs a command of busybox. LabError unless that succeeds."""
    usual = {
        "containers": [{"name": "check", "image": BUSYBOX.reference, "command": ["busybox"], **container}],
        "restartPolicy": "OnFailure",
        "hostNetwork": lab.spec.shape != "k3s",  # only K3s brings a network for pods
        "automountServiceAccountToken": False,
        "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}],
    }
    api = connect_api(lab)
    pod = api.call("POST", f"{NAMESPACE}/pods", {"metadata": {"generateName": "check-"}, "spec": usual | spec})
    path = f"{NAMESPACE}/pods/{pod['metadata']['name']}"
    has_succeeded = poll_until(lambda: api.call("GET", path)["status"]["phase"] == "Succeeded", POD_S, 1)
    status = api.call("DELETE", path)["status"]
    if not has_succeeded:
        detail = status.get("containerStatuses") or status.get("conditions")
        raise LabError(f"a pod with `{' '.join(container['args'])}` has not succeeded after {POD_S} s: {detail}")
