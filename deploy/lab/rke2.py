"""The files of a server of the stand-in for RKE2. `stand_ins/rke2` is its program, and cites the sources.

etcd and the control plane are static pods of a real kubelet and containerd, and outlive every stop. Without data it
joins its `server` through port 9345, and founds a cluster without one. The stand-in has `name`, `config`,
`force-restart`, the bootstrap data, encrypted Secrets, the setting `data-dir`, and the profile `etcd`.
"""

import hashlib
import json
import os
from base64 import b64encode
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import yaml
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from deploy.lab.binaries import KUBERNETES
from deploy.lab.image import HERE, POD_CONTEXT
from deploy.lab.kubeadm import build_kubelet_config
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.machine import OWNERS, NodeFile
from deploy.lab.node_files import KUBERNETES_NAMES, LOCAL, pair_files
from deploy.lab.pod_images import REPOSITORY, etcd_tag
from deploy.lab.units import SERVICE_NETWORK

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, LabSpec, Node
    from deploy.lab.trust import Trust

UNIT = "rke2-server.service"
ROOT = "/var/lib/rancher/rke2"
DATA_DIR = f"{ROOT}/server/db/etcd"
TLS = f"{ROOT}/server/tls"
CRED = f"{ROOT}/server/cred"
ENCRYPTION_CONFIG = f"{CRED}/encryption-config.json"
MANIFESTS = f"{ROOT}/agent/pod-manifests"
TEMPLATES = "/usr/local/share/rke2-stand-in"
SOCKET = "unix:///run/k3s/containerd/containerd.sock"
PROGRAM_PARTS = {"kubelet": "kubelet", "kubectl": "kubernetes", "crictl": "crictl"}
UNUSED_UNITS = ("containerd", "kubeadm", "kubelet")  # the node's image has them; RKE2 starts its own


def list_files(lab: Lab, node: Node, trust: Trust) -> list[NodeFile]:
    """List the program, the unit, the configuration, the certificates, and what the program makes manifests of."""
    spec, nodes = lab.spec, lab.nodes
    password = hashlib.sha256(trust.kubernetes.pair.key).hexdigest()[:32]
    authority_hash = hashlib.sha256(trust.kubernetes.pair.cert).hexdigest()
    config = {"token": password, "node-ip": node.address, "profile": "etcd"}
    if node != nodes[0]:
        config["server"] = f"https://{nodes[0].address}:9345"
    shared = list_bootstrap_files(trust)
    founders = ",".join(f"{build_first_name(each)}={each.peer_url}" for each in nodes)
    return [
        NodeFile("/usr/local/bin/rke2", (HERE / "stand_ins" / "rke2").read_bytes(), 0o755),
        NodeFile(f"/usr/local/lib/systemd/system/{UNIT}", (HERE / "stand_ins" / UNIT).read_bytes()),
        NodeFile(
            f"/etc/systemd/system/multi-user.target.wants/{UNIT}", target=f"/usr/local/lib/systemd/system/{UNIT}"
        ),
        *(NodeFile(f"/etc/systemd/system/{name}.service", target="/dev/null") for name in UNUSED_UNITS),
        NodeFile("/etc/rancher/rke2/config.yaml", yaml.safe_dump(config).encode(), 0o600),
        NodeFile(f"{ROOT}/server/token", f"K10{authority_hash}::server:{password}\n".encode(), 0o600),
        *(NodeFile(f"{ROOT}/bin/{name}", target=f"/opt/{part}/{name}") for name, part in PROGRAM_PARTS.items()),
        *shared.values(),
        *list_certificate_files(node, trust),
        *list_agent_files(),
        NodeFile(f"{TEMPLATES}/first-name", build_first_name(node).encode()),
        NodeFile(f"{TEMPLATES}/first-cluster", founders.encode()),
        NodeFile(f"{TEMPLATES}/etcd-config", yaml.safe_dump(build_etcd_config(node)).encode()),
        NodeFile(f"{TEMPLATES}/bootstrap", format_bootstrap_entry(password, shared).encode(), 0o600),
        *(
            NodeFile(f"{TEMPLATES}/{name}.yaml", yaml.safe_dump(build_pod(spec, name, flags)).encode())
            for name, flags in build_component_flags(node).items()
        ),
    ]


def list_bootstrap_files(trust: Trust) -> dict[str, NodeFile]:
    """List the files that all servers share, by their fields in k3s, pkg/daemons/config: ControlRuntimeBootstrap."""
    files = {
        "ServiceKey": NodeFile(f"{TLS}/service.key", trust.service_accounts.key, 0o600),
        "EncryptionConfig": NodeFile(ENCRYPTION_CONFIG, format_encryption_config(trust).encode(), 0o600),
    }
    for name, stem, authority in (
        ("ETCDServerCA", "etcd/server-ca", trust.etcd),
        ("ETCDPeerCA", "etcd/peer-ca", trust.etcd),
        ("ServerCA", "server-ca", trust.kubernetes),
        ("ClientCA", "client-ca", trust.kubernetes),
    ):
        files[name], files[f"{name}Key"] = pair_files(f"{TLS}/{stem}", authority.pair)
    return files


def format_encryption_config(trust: Trust) -> str:
    """Format the key of the Secrets, which RKE2 always encrypts (pkg/rke2/rke2.go: Server).

    Follows k3s, control/deps/deps.go: genEncryptionConfigAndState.
    """
    key = {"name": "aescbckey", "secret": b64encode(hashlib.sha256(trust.etcd.pair.key).digest()).decode()}
    resources = [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}]
    return json.dumps(
        {"kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1", "resources": resources}
    )


def format_bootstrap_entry(password: str, files: dict[str, NodeFile]) -> str:
    """Format key and value of the bootstrap data. Follows k3s, pkg/cluster/encrypt.go: storageKey, encrypt."""
    now, salt, nonce = datetime.now(UTC).isoformat(), os.urandom(4).hex(), os.urandom(12)
    content = {name: {"Timestamp": now, "Content": b64encode(file.content).decode()} for name, file in files.items()}
    key = hashlib.pbkdf2_hmac("sha1", password.encode(), salt.encode(), 4096, 32)
    sealed = b64encode(nonce + AESGCM(key).encrypt(nonce, json.dumps(content).encode(), None)).decode()
    return f"/bootstrap/{hashlib.sha256(password.encode()).hexdigest()[:12]} {salt}:{sealed}\n"


def list_certificate_files(node: Node, trust: Trust) -> list[NodeFile]:
    """List the node's pairs and kubeconfigs. Follows k3s, control/deps/deps.go: CreateRuntimeCertFiles."""
    hosts, sign = (node.name, node.address, *LOCAL), trust.kubernetes.sign
    users = {
        "/etc/rancher/rke2/rke2.yaml": ("system:admin", "system:masters"),
        f"{CRED}/controller.kubeconfig": ("system:kube-controller-manager", ""),
        f"{CRED}/scheduler.kubeconfig": ("system:kube-scheduler", ""),
        f"{ROOT}/agent/kubelet.kubeconfig": (f"system:node:{node.name}", "system:nodes"),
    }
    return [
        *pair_files(f"{TLS}/etcd/server-client", trust.etcd.sign("etcd-server", hosts=hosts)),
        *pair_files(f"{TLS}/etcd/peer-server-client", trust.etcd.sign("etcd-peer", hosts=hosts)),
        *pair_files(f"{TLS}/etcd/client", trust.etcd.sign("etcd-client")),
        *pair_files(f"{TLS}/serving-kube-apiserver", sign("kube-apiserver", hosts=(*hosts, *KUBERNETES_NAMES))),
        *(
            NodeFile(
                path,
                format_kubeconfig("https://127.0.0.1:6443", trust.kubernetes.pair.cert, sign(user, group), user),
                0o600,
            )
            for path, (user, group) in users.items()
        ),
    ]


def list_agent_files() -> list[NodeFile]:
    """List the settings of containerd, crictl and the kubelet. As with RKE2, /etc/crictl.yaml names no socket."""
    kubelet = build_kubelet_config() | {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "staticPodPath": MANIFESTS,
        "fileCheckFrequency": "5s",
        "containerRuntimeEndpoint": SOCKET,
    }
    return [
        NodeFile("/etc/crictl.yaml"),
        NodeFile(f"{ROOT}/agent/etc/crictl.yaml", f"runtime-endpoint: {SOCKET}\n".encode(), 0o600),
        NodeFile(f"{ROOT}/agent/etc/containerd/config.toml", (POD_CONTEXT / "containerd.toml").read_bytes()),
        NodeFile(f"{ROOT}/agent/etc/kubelet.conf", yaml.safe_dump(kubelet).encode()),
    ]


def build_first_name(node: Node) -> str:
    """Build the name of a founding member: the host name and 8 hex digits (k3s, pkg/etcd/etcd.go: setName)."""
    return f"{node.name}-{hashlib.sha256(node.address.encode()).hexdigest()[:8]}"


def build_etcd_config(node: Node) -> dict[str, object]:
    """Build etcd's settings, but for its name and its first members. Follows k3s, pkg/etcd/etcd.go: cluster."""

    def build_security(pair: str, authority: str) -> dict[str, object]:
        return {
            "cert-file": f"{TLS}/etcd/{pair}.crt",
            "key-file": f"{TLS}/etcd/{pair}.key",
            "trusted-ca-file": f"{TLS}/etcd/{authority}.crt",
            "client-cert-auth": True,
        }

    return {
        "data-dir": DATA_DIR,
        "advertise-client-urls": node.client_url,
        "listen-client-urls": f"https://127.0.0.1:2379,{node.client_url}",
        "listen-client-http-urls": "https://127.0.0.1:2382",
        "listen-metrics-urls": "http://127.0.0.1:2381",
        "listen-peer-urls": f"https://127.0.0.1:2380,{node.peer_url}",
        "initial-advertise-peer-urls": node.peer_url,
        "experimental-initial-corrupt-check": True,
        "heartbeat-interval": 500,
        "election-timeout": 5000,
        "client-transport-security": build_security("server-client", "server-ca"),
        "peer-transport-security": build_security("peer-server-client", "peer-ca"),
    }


def build_component_flags(node: Node) -> dict[str, dict[str, str]]:
    """Build the flags by component. Follows k3s, pkg/daemons/control/server.go: apiServer, controllerManager."""
    return {
        "etcd": {"config-file": f"{DATA_DIR}/config"},
        "kube-apiserver": {
            "advertise-address": node.address,
            "etcd-servers": "https://127.0.0.1:2379",
            "etcd-cafile": f"{TLS}/etcd/server-ca.crt",
            "etcd-certfile": f"{TLS}/etcd/client.crt",
            "etcd-keyfile": f"{TLS}/etcd/client.key",
            "encryption-provider-config": ENCRYPTION_CONFIG,
            "authorization-mode": "Node,RBAC",
            "client-ca-file": f"{TLS}/client-ca.crt",
            "tls-cert-file": f"{TLS}/serving-kube-apiserver.crt",
            "tls-private-key-file": f"{TLS}/serving-kube-apiserver.key",
            "service-cluster-ip-range": SERVICE_NETWORK,
            "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
            "service-account-key-file": f"{TLS}/service.key",
            "service-account-signing-key-file": f"{TLS}/service.key",
        },
        "kube-controller-manager": {
            "kubeconfig": f"{CRED}/controller.kubeconfig",
            "bind-address": "127.0.0.1",
            "use-service-account-credentials": "true",
            "root-ca-file": f"{TLS}/server-ca.crt",
            "service-account-private-key-file": f"{TLS}/service.key",
        },
        "kube-scheduler": {"kubeconfig": f"{CRED}/scheduler.kubeconfig", "bind-address": "127.0.0.1"},
    }


def build_pod(spec: LabSpec, name: str, flags: dict[str, str]) -> dict[str, object]:
    """Build a static pod. With a profile, etcd runs under its own account. Follows pkg/podtemplate: Pod."""
    is_etcd, account = name == "etcd", OWNERS["etcd"]
    folders = (DATA_DIR, f"{TLS}/etcd") if is_etcd else (TLS, CRED)
    container = {
        "name": name,
        "image": f"{REPOSITORY}/{name}:{etcd_tag(spec) if is_etcd else f'v{KUBERNETES}'}",
        "command": [name],
        "args": [f"--{flag}={value}" for flag, value in flags.items()],
        "volumeMounts": [{"name": f"dir{number}", "mountPath": path} for number, path in enumerate(folders)],
    }
    volumes = [
        {"name": f"dir{number}", "hostPath": {"path": path, "type": "DirectoryOrCreate"}}
        for number, path in enumerate(folders)
    ]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": "kube-system",
            "labels": {"component": name, "tier": "control-plane"},
        },
        "spec": {
            "hostNetwork": True,
            "securityContext": {"runAsUser": account, "runAsGroup": account} if is_etcd else {},
            "containers": [container],
            "volumes": volumes,
        },
    }
