"""A lab of real K3s: servers that join one after another, an agent, and a pod on every machine."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import image, k3s_files
from deploy.lab.cache import lock_cache
from deploy.lab.checks import api_ready, ask_api, etcd_healthy, has_default, has_ssh_banner, is_node_ready
from deploy.lab.clients import api_identity
from deploy.lab.distribution import LabDistribution
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.k3s_files import AGENT_UNIT, CONTEXT, DATA_DIR, PAUSE_IMAGE, SERVER_UNIT
from deploy.lab.k3s_program import API_SERVER, PROGRAM, link_etcd_programs, make_k3s
from deploy.lab.node_access import node_exec, read_node_file, run_checked
from deploy.lab.pki import write_secret
from deploy.lab.pod_images import make_archive
from deploy.lab.process import poll_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from docker import DockerClient

    from deploy.lab.checks import Check
    from deploy.lab.process import Say
    from deploy.lab.spec import Lab, LabSpec, Node

START_S = 300
KUBECONFIG = "/etc/rancher/k3s/k3s.yaml"
WORKLOAD = "lab-workload"  # a DaemonSet in the namespace default
# Files in the lab's folder, and where a server has them below server/tls.
CREDENTIALS = {
    "pki/ca.crt": "etcd/server-ca.crt",
    "pki/ca.key": "etcd/server-ca.key",
    "pki/client.crt": "etcd/client.crt",
    "pki/client.key": "etcd/client.key",
    "pki/kubernetes/ca.crt": "server-ca.crt",
    "pki/kubernetes/ca.key": "server-ca.key",
    "pki/kubernetes/admin.crt": "client-admin.crt",
    "pki/kubernetes/admin.key": "client-admin.key",
}


def make_parts(_: LabSpec, client: DockerClient, say: Say) -> str:
    """Make the programs, the image of the pods, and the image of the machines."""
    make_k3s(say)
    link_etcd_programs()
    base = image.pod_node_image(client, say)
    with lock_cache("pod-images"):
        for name, pod_image in k3s_files.ARCHIVES.items():
            if not PROGRAM.path(name).is_file():
                make_archive(client, base, pod_image, PROGRAM.path(name))
    return image.derive_image(client, "k3s-node", base, CONTEXT, say)


def set_up(lab: Lab) -> None:
    """Start the machines in turn, as the manual of K3s says: etcd takes one new member at a time."""
    first, *others = lab.nodes
    enable_unit(lab, first, SERVER_UNIT)
    wait_for(lab, first, "its kubeconfig", lambda: node_exec(lab, first, ["test", "-s", KUBECONFIG])[0] == 0)
    fetch_credentials(lab)
    wait_for(lab, first, "its API server", lambda: api_ready(lab, first.api_url) and has_default(lab))
    for node in others:
        enable_unit(lab, node, SERVER_UNIT)
        wait_for(lab, node, "its etcd", partial(etcd_healthy, lab, node.client_url))
    for node in lab.agents:
        enable_unit(lab, node, AGENT_UNIT)
    Caller(first.api_url, api_identity(lab)).call(
        "POST", "/apis/apps/v1/namespaces/default/daemonsets", build_workload()
    )


def enable_unit(lab: Lab, node: Node, unit: str) -> None:
    wait_for(lab, node, "sshd", partial(has_ssh_banner, node.address))
    run_checked(lab, node, "systemctl", "enable", "--now", "--no-block", unit)


def wait_for(lab: Lab, node: Node, what: str, is_there: Callable[[], bool]) -> None:
    if not poll_until(is_there, START_S, 0.5):
        _, journal = node_exec(lab, node, ["journalctl", "--unit", "k3s*", "--lines", "3", "--output", "cat"])
        raise LabError(f"{node.name} does not have {what} after {START_S} s. K3s wrote last: {journal.strip()}")


def fetch_credentials(lab: Lab) -> None:
    """Replace the lab's own certificates and kubeconfig by those that K3s has made."""
    first = lab.nodes[0]
    for name, path in CREDENTIALS.items():
        write_secret(
            lab.folder / name, read_node_file(lab, first, f"{k3s_files.get_root(lab.spec)}/server/tls/{path}")
        )
    kubeconfig = read_node_file(lab, first, KUBECONFIG).replace(b"127.0.0.1", first.address.encode())
    write_secret(Path(str(lab.kubeconfig)), kubeconfig)


def build_workload() -> dict[str, object]:
    """Build a DaemonSet whose pods only sleep."""
    labels = {"app": WORKLOAD}
    pod = {
        "containers": [{"name": WORKLOAD, "image": PAUSE_IMAGE.reference, "imagePullPolicy": "Never"}],
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    return {"metadata": {"name": WORKLOAD}, "spec": {"selector": {"matchLabels": labels}, "template": template}}


def list_checks(lab: Lab) -> Iterator[Check]:
    for node in (*lab.nodes, *lab.agents):
        yield f"{node.name}: a Node that is ready", partial(has_ready_node, lab, node)
        yield f"{node.name}: the pod of {WORKLOAD}", partial(has_running_pod, lab, node)


def has_ready_node(lab: Lab, node: Node) -> bool:
    found = ask_api(lab, lab.nodes[0].api_url, f"/api/v1/nodes/{node.name}")
    return isinstance(found, dict) and is_node_ready(found)


def has_running_pod(lab: Lab, node: Node) -> bool:
    query = f"labelSelector=app%3D{WORKLOAD}&fieldSelector=status.phase%3DRunning,spec.nodeName%3D{node.name}"
    found = ask_api(lab, lab.nodes[0].api_url, f"/api/v1/namespaces/default/pods?{query}")
    return isinstance(found, dict) and bool(found["items"])


def list_pod_processes(lab: Lab) -> dict[str, list[str]]:
    """List the ids of the pods' processes by machine. This also works while K3s and its containerd are stopped."""
    return {
        node.name: node_exec(lab, node, ["pgrep", "--exact", "pause"])[1].split()
        for node in (*lab.nodes, *lab.agents)
    }


K3S = LabDistribution(
    unit=SERVER_UNIT,
    data_dir=DATA_DIR,
    make_parts=make_parts,
    list_programs=lambda _: [PROGRAM.folder],
    list_files=k3s_files.list_files,
    list_blank_files=k3s_files.list_blank_files,
    set_up=set_up,
    list_checks=list_checks,
    api_server=API_SERVER,
)
