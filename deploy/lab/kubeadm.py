"""What kubeadm is told, and what it finds on a node: it writes the manifests and signs the rest itself."""

from base64 import b64encode
from hashlib import sha256
from typing import TYPE_CHECKING

import yaml

from deploy.lab import virtual_ip
from deploy.lab.binaries import KUBERNETES
from deploy.lab.image import POD_CONTEXT
from deploy.lab.machine import NodeFile
from deploy.lab.pod_images import REPOSITORY, etcd_tag
from deploy.lab.units import KUBE_PKI, SERVICE_NETWORK

if TYPE_CHECKING:
    from deploy.lab.pki import Pair
    from deploy.lab.spec import LabSpec, Node
    from deploy.lab.trust import Trust

CONFIG = "/etc/kubernetes/kubeadm.yaml"
INITIALISED = "/etc/kubernetes/.initialised"  # kubeadm.service makes it last
PATCHES = "/etc/kubernetes/patches"
MOVED_DATA_DIR = "/var/lib/etcd-from-backup"  # on the node; the pod still sees /var/lib/etcd
ENCRYPTION_FILE = f"{KUBE_PKI}/encryption.yaml"
# As a person would find such a node: etcd's own tools are in its image alone, and it has no crictl.
PROGRAMS = {"kubelet": ("kubelet", "kubeadm"), "kubernetes": ("kubectl",)}
# A lab stands on somebody's own disk, which may be nearly full: no eviction, no image thrown away.
DISK_PRESSURE = ("imagefs.available", "imagefs.inodesFree", "nodefs.available", "nodefs.inodesFree")


# Units of the image that name a program.
UNITS = ("kubeadm.service", "kubelet.service", "kubelet.service.d/10-kubeadm.conf")


def kubeadm_files(spec: LabSpec, number: int, nodes: tuple[Node, ...], trust: Trust) -> list[NodeFile]:
    """The authorities that all nodes share, the configuration, and the programs."""
    address = virtual_ip.get_virtual_ip(nodes[0])
    return [
        *(virtual_ip.list_endpoint_files(address, nodes) if spec.variant == "virtual-ip" else ()),
        *(packaged_programs() if spec.shape == "kubeadm" else program_links("/usr/local/bin")),
        *(moved_files() if spec.shape == "moved" else ()),
        *([build_encryption_file(trust)] if spec.encrypts_secrets else ()),
        *authority_files(f"{KUBE_PKI}/ca", trust.kubernetes.pair),
        *authority_files(f"{KUBE_PKI}/front-proxy-ca", trust.front_proxy.pair),
        *authority_files(f"{KUBE_PKI}/etcd/ca", trust.etcd.pair),
        NodeFile(f"{KUBE_PKI}/sa.pub", trust.service_accounts.cert),
        NodeFile(f"{KUBE_PKI}/sa.key", trust.service_accounts.key, 0o600),
        NodeFile(CONFIG, format_init_config(spec, nodes[number - 1], nodes).encode(), 0o600),
    ]


def build_encryption_file(trust: Trust) -> NodeFile:
    """The key is derived from another secret that all nodes share."""
    key = {"name": "key1", "secret": b64encode(sha256(trust.service_accounts.key).digest()).decode()}
    resources = [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}]
    config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
    return NodeFile(ENCRYPTION_FILE, yaml.safe_dump(config).encode(), 0o600)


def blank_files() -> list[NodeFile]:
    """Programs and images. A container fails kubeadm's checks of the machine, so a join leaves them out."""
    wrapper = b'#!/bin/sh\n[ "$1" != join ] || set -- "$@" --skip-phases=preflight\nexec /opt/kubelet/kubeadm "$@"\n'
    images_only = b"[Service]\nExecStart=\nExecStart=/usr/local/sbin/import-images\nRemainAfterExit=yes\n"
    return [
        *(each for each in program_links("/usr/local/bin") if not each.path.endswith("kubeadm")),
        NodeFile("/usr/local/bin/kubeadm", wrapper, 0o755),
        NodeFile("/etc/systemd/system/kubeadm.service.d/blank.conf", images_only),
    ]


def program_links(folder: str) -> list[NodeFile]:
    return [
        NodeFile(f"{folder}/{program}", target=f"/opt/{part}/{program}")
        for part, programs in PROGRAMS.items()
        for program in programs
    ]


def packaged_programs() -> list[NodeFile]:
    """Where the packages of Kubernetes have them, and the units that say so."""
    units = {name: (POD_CONTEXT / name.rpartition("/")[2]).read_text() for name in UNITS}
    return [
        *program_links("/usr/bin"),
        *(
            NodeFile(f"/etc/systemd/system/{name}", text.replace("/usr/local/bin/", "/usr/bin/").encode())
            for name, text in units.items()
        ),
    ]


def moved_files() -> list[NodeFile]:
    """A patch of etcd's manifest: another directory of the node under the path that the pod has always had."""
    volume = {"name": "etcd-data", "hostPath": {"path": MOVED_DATA_DIR, "type": "DirectoryOrCreate"}}
    return [NodeFile(f"{PATCHES}/etcd+strategic.yaml", yaml.safe_dump({"spec": {"volumes": [volume]}}).encode())]


def authority_files(stem: str, pair: Pair) -> list[NodeFile]:
    return [NodeFile(f"{stem}.crt", pair.cert), NodeFile(f"{stem}.key", pair.key, 0o600)]


def format_init_config(spec: LabSpec, node: Node, nodes: tuple[Node, ...], *, for_joins: bool = False) -> str:
    """`kubeadm init` on every node: etcd's members know each other from the start, as in a lab of units.

    Nodes that join get the flags of the recorded configuration, so the one `for_joins` names no members.
    """
    arguments = etcd_arguments(spec, () if for_joins else nodes)
    init = {
        "localAPIEndpoint": {"advertiseAddress": node.address, "bindPort": 6443},
        "nodeRegistration": {
            "name": node.name,
            "criSocket": "unix:///run/containerd/containerd.sock",
            "kubeletExtraArgs": format_extra_args({"node-ip": node.address}),
        },
    }
    if spec.shape == "moved":
        init["patches"] = {"directory": PATCHES}
    cluster = {
        "clusterName": spec.name,
        "kubernetesVersion": f"v{KUBERNETES}",
        "imageRepository": REPOSITORY,
        "encryptionAlgorithm": "ECDSA-P256",
        "networking": {"serviceSubnet": SERVICE_NETWORK},
        "etcd": {"local": {"imageTag": etcd_tag(spec), "extraArgs": format_extra_args(arguments)}},
    }
    if spec.encrypts_secrets:
        cluster["apiServer"] = {"extraArgs": format_extra_args({"encryption-provider-config": ENCRYPTION_FILE})}
    if spec.variant == "virtual-ip":
        cluster["controlPlaneEndpoint"] = f"{virtual_ip.get_virtual_ip(node)}:{virtual_ip.PORT}"
    elif spec.spares:
        cluster["controlPlaneEndpoint"] = f"{nodes[0].address}:6443"
    documents = [
        {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "InitConfiguration", **init},
        {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", **cluster},
        {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **build_kubelet_config()},
    ]
    return yaml.safe_dump_all(documents, sort_keys=False)


def etcd_arguments(spec: LabSpec, nodes: tuple[Node, ...]) -> dict[str, str]:
    """No token: kubeadm gives none."""
    if not nodes or (spec.spares and len(nodes) == 1):
        return {"quota-backend-bytes": str(spec.quota_mib << 20)}
    return {
        "initial-cluster": ",".join(f"{member.name}={member.peer_url}" for member in nodes),
        "initial-cluster-state": "new",
        "quota-backend-bytes": str(spec.quota_mib << 20),
    }


def build_kubelet_config() -> dict[str, object]:
    """kubeadm's own settings, but for what a container and a full disk make different."""
    return {
        "cgroupDriver": "cgroupfs",
        "enforceNodeAllocatable": [],
        "localStorageCapacityIsolation": False,
        "failSwapOn": False,
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi", **dict.fromkeys(DISK_PRESSURE, "0%")},
    }


def format_extra_args(values: dict[str, str]) -> list[dict[str, str]]:
    return [{"name": name, "value": value} for name, value in values.items()]
