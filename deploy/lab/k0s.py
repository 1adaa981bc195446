"""The files of a controller of the stand-in for k0s. `stand_ins/k0s` is its program, and cites the sources.

etcd and the control plane are children of the main process, and outlive it if it is killed. etcd accepts clients
only on loopback. Without data it joins with a token, and founds a cluster without one. The stand-in has objects
`EtcdMember`, runs Debian's keepalived, and redirects its virtual IP to port 6444.
"""

import hashlib
from base64 import b64encode
from typing import TYPE_CHECKING

import yaml

from deploy.lab.image import HERE
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.machine import NodeFile
from deploy.lab.node_files import KUBERNETES_NAMES, LOCAL, pair_files
from deploy.lab.virtual_ip import format_keepalived_config, get_virtual_ip

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node
    from deploy.lab.trust import Trust

UNIT = "k0scontroller.service"
ROOT = "/var/lib/k0s"
DATA_DIR = f"{ROOT}/etcd"
PKI = f"{ROOT}/pki"
CLIENT_URL = "https://127.0.0.1:2379"
TOKEN_FILE = "/etc/k0s/k0stoken"
PROGRAM_PARTS = {"etcd": "etcd"} | dict.fromkeys(
    ("kube-apiserver", "kube-controller-manager", "kube-scheduler"), "kubernetes"
)
# By file: the user and the group. Follows cmd/controller/certificates.go: Init.
KUBECONFIG_USERS = {
    "admin": ("kubernetes-admin", "system:masters"),
    "ccm": ("system:kube-controller-manager", "system:kube-controller-manager"),
    "scheduler": ("system:kube-scheduler", "system:kube-scheduler"),
}
# Follows static/_crds/etcd/etcd.k0sproject.io_etcdmembers.yaml, without its schema.
MEMBER_DEFINITION = b"""apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: etcdmembers.etcd.k0sproject.io}
spec:
  group: etcd.k0sproject.io
  scope: Cluster
  names: {kind: EtcdMember, plural: etcdmembers}
  versions:
    - name: v1beta1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


def list_files(lab: Lab, node: Node, trust: Trust) -> list[NodeFile]:
    """List the program, the unit, the configuration and the certificates. Only the first controller has no token."""
    unit = (HERE / "stand_ins" / UNIT).read_text()
    config = {
        "apiVersion": "k0s.k0sproject.io/v1beta1",
        "kind": "ClusterConfig",
        "spec": {"storage": {"type": "etcd", "etcd": {"peerAddress": node.address}}},
    }
    token, secret = build_shared_token(lab.nodes[0], trust)
    joins = node != lab.nodes[0]
    if joins:
        unit = unit.replace("k0s controller", f"k0s controller --token-file={TOKEN_FILE}")
    return [
        NodeFile("/usr/local/bin/k0s", (HERE / "stand_ins" / "k0s").read_bytes(), 0o755),
        NodeFile(f"/etc/systemd/system/{UNIT}", unit.encode()),
        NodeFile(f"/etc/systemd/system/multi-user.target.wants/{UNIT}", target=f"/etc/systemd/system/{UNIT}"),
        NodeFile("/etc/k0s/k0s.yaml", yaml.safe_dump(config).encode(), 0o600),
        NodeFile(f"{ROOT}/keepalived.conf", format_keepalived_config(get_virtual_ip(node))),
        NodeFile(TOKEN_FILE, token, 0o600) if joins else NodeFile(f"{ROOT}/manifests/tokens/lab.yaml", secret, 0o600),
        NodeFile(f"{ROOT}/manifests/etcd-member/definition.yaml", MEMBER_DEFINITION),
        *(NodeFile(f"{ROOT}/bin/{name}", target=f"/opt/{part}/{name}") for name, part in PROGRAM_PARTS.items()),
        *list_certificate_files(node, trust),
    ]


def build_shared_token(first: Node, trust: Trust) -> tuple[bytes, bytes]:
    """Build a token, and the manifest of its Secret. Follows cmd/token/preshared.go: createSecret."""
    digits = hashlib.sha256(trust.kubernetes.pair.key).hexdigest()
    token_id, token_secret = digits[:6], digits[6:22]
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": f"bootstrap-token-{token_id}", "namespace": "kube-system"},
        "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": token_id, "token-secret": token_secret},
    }
    return b64encode(f"{first.address} {token_id}.{token_secret}\n".encode()), yaml.safe_dump(secret).encode()


def list_certificate_files(node: Node, trust: Trust) -> list[NodeFile]:
    """List `pki`. The certificate of etcd's client port names only loopback (controller/etcd.go: setupCerts)."""
    sign, authority = trust.kubernetes.sign, trust.kubernetes.pair
    return [
        *pair_files(f"{PKI}/etcd/ca", trust.etcd.pair),
        *pair_files(f"{PKI}/etcd/server", trust.etcd.sign("etcd-server", hosts=LOCAL)),
        *pair_files(f"{PKI}/etcd/peer", trust.etcd.sign(node.address, hosts=(node.address,))),
        *pair_files(f"{PKI}/apiserver-etcd-client", trust.etcd.sign("apiserver-etcd-client", hosts=LOCAL)),
        *pair_files(f"{PKI}/ca", authority),
        *pair_files(
            f"{PKI}/server",
            sign("kubernetes", hosts=(node.name, node.address, get_virtual_ip(node), *LOCAL, *KUBERNETES_NAMES)),
        ),
        NodeFile(f"{PKI}/sa.pub", trust.service_accounts.cert),
        NodeFile(f"{PKI}/sa.key", trust.service_accounts.key, 0o600),
        *(
            NodeFile(
                f"{PKI}/{name}.conf",
                format_kubeconfig("https://localhost:6443", authority.cert, sign(user, group), user),
                0o600,
            )
            for name, (user, group) in KUBECONFIG_USERS.items()
        ),
    ]
