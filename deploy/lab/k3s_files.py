"""The files of a K3s machine before its first start. K3s makes all authorities and keys itself.

Unlike that of an installation, the unit does not wait for `network-online.target`. The image of the pods, and the
settings that kubelet and containerd need in a container, are in `/var/lib/rancher/k3s/agent`, also on spares.
"""

import hashlib
from typing import TYPE_CHECKING

import yaml

from deploy.lab.image import HERE
from deploy.lab.k3s_program import PROGRAM
from deploy.lab.kubeadm import build_kubelet_config
from deploy.lab.machine import NodeFile
from deploy.lab.pod_images import BUSYBOX, PAUSE, PodImage

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, LabSpec, Node
    from deploy.lab.trust import Trust

CONTEXT = HERE / "k3s_node"
ROOT = "/var/lib/rancher/k3s"
DATA_DIR = f"{ROOT}/server/db/etcd"
CONFIG = "/etc/rancher/k3s/config.yaml"
SERVER_UNIT, AGENT_UNIT = "k3s.service", "k3s-agent.service"
PAUSE_IMAGE = PodImage("pause", PAUSE)
ARCHIVES = {"pause.tar": PAUSE_IMAGE, "busybox.tar": BUSYBOX}
CONTAINERD_TEMPLATE = "config-v3.toml.tmpl"
ADD_ONS = ("coredns", "servicelb", "traefik", "local-storage", "metrics-server", "runtimes")  # they need images
SWITCHED_OFF = ("network-policy", "helm-controller", "cloud-controller")


def get_root(spec: LabSpec) -> str:
    return "/var/lib/moved-k3s" if spec.variant == "moved" else ROOT


def list_blank_files(spec: LabSpec) -> list[NodeFile]:
    """List what lets a container without a registry run pods. The node's image has the links to the program."""
    kubelet: dict[str, object] = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    kubelet_config, root = kubelet | build_kubelet_config(), get_root(spec)
    return [
        *(NodeFile(f"{root}/agent/images/{name}", PROGRAM.path(name).read_bytes()) for name in ARCHIVES),
        NodeFile(f"{root}/agent/etc/containerd/{CONTAINERD_TEMPLATE}", (CONTEXT / CONTAINERD_TEMPLATE).read_bytes()),
        NodeFile(f"{root}/agent/etc/kubelet.conf.d/50-lab.conf", yaml.safe_dump(kubelet_config).encode()),
    ]


def list_files(lab: Lab, node: Node, trust: Trust) -> list[NodeFile]:
    return [*list_blank_files(lab.spec), *list_role_files(lab, node, derive_token(trust))]


def list_role_files(lab: Lab, node: Node, token: str) -> list[NodeFile]:
    """List the files of a server or an agent. Its unit is not enabled yet."""
    config = build_config(lab, node, token)
    files = [NodeFile(CONFIG, yaml.safe_dump(config, sort_keys=False).encode(), 0o600)]
    if node in lab.agents:
        return [*files, *list_unit_files(AGENT_UNIT, "agent")]
    bindings = NodeFile(
        f"{get_root(lab.spec)}/server/manifests/rolebindings.yaml", PROGRAM.path("rolebindings.yaml").read_bytes()
    )
    return [*files, *list_unit_files(SERVER_UNIT, "server"), bindings]


def derive_token(trust: Trust) -> str:
    """Derive the token from a key of the lab, so that all its machines get the same."""
    return hashlib.sha256(trust.service_accounts.key).hexdigest()[:32]


def build_config(lab: Lab, node: Node, token: str) -> dict[str, object]:
    """Build `config.yaml`. The first server founds the cluster, and all other machines join it."""
    first = lab.nodes[0]
    config: dict[str, object] = {
        **({"cluster-init": lab.spec.variant != "sqlite"} if node == first else {"server": first.api_url}),
        **({"data-dir": get_root(lab.spec)} if lab.spec.variant == "moved" else {}),
        "token": token,
        "node-ip": node.address,
        "snapshotter": "native",
        "pause-image": PAUSE_IMAGE.reference,
        "kubelet-arg": ["fail-cgroupv1=false", "cgroups-per-qos=false", "enforce-node-allocatable="],
    }
    if node in lab.agents:
        return config
    return config | {
        "secrets-encryption": True,
        "disable": list(ADD_ONS),
        **{f"disable-{part}": True for part in SWITCHED_OFF},
        "etcd-arg": [f"quota-backend-bytes={lab.spec.quota_mib << 20}"],
    }


def list_unit_files(unit: str, role: str) -> list[NodeFile]:
    """List the unit of K3s's source and its environment file. In a container, the network never counts as online."""
    lines = PROGRAM.path(SERVER_UNIT).read_text().splitlines(keepends=True)
    text = "".join(line for line in lines if "network-online.target" not in line)
    text = text.replace(SERVER_UNIT, unit).replace("k3s server", f"k3s {role}")
    path = f"/etc/systemd/system/{unit}"
    return [NodeFile(path, text.encode()), NodeFile(f"{path}.env", mode=0o600)]
