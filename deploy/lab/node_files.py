"""Everything that makes one node itself."""

from typing import TYPE_CHECKING
from uuid import uuid4

from deploy.lab import cfssl, kubespray
from deploy.lab.etcd_release import program_folder
from deploy.lab.hardened import hardened_files
from deploy.lab.kubeadm import blank_files, kubeadm_files
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.machine import NodeFile
from deploy.lab.newer_programs import list_newer_files
from deploy.lab.packaged import PACKAGES
from deploy.lab.units import (
    ETCD_PKI,
    KUBE_PKI,
    SERVICE_ADDRESS,
    apiserver_unit,
    controller_manager_unit,
    etcd_flags,
    etcd_unit,
    scheduler_unit,
    unit_folder,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from deploy.lab.pki import Authority, Pair
    from deploy.lab.spec import LabSpec, Node
    from deploy.lab.ssh import SshKey
    from deploy.lab.trust import Trust

INSTALLERS = {"kubespray": kubespray, "cfssl": cfssl}  # shapes that sign all pairs at once, and copy them to all
LOCAL = ("127.0.0.1", "localhost")
KUBERNETES_NAMES = (
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    SERVICE_ADDRESS,
)


def node_files(spec: LabSpec, number: int, nodes: tuple[Node, ...], trust: Trust, host_key: SshKey) -> list[NodeFile]:
    """Identity, etcd and, where wanted, the control plane."""
    if spec.control_plane == "static-pods":
        return list_identity_files(spec, trust, host_key) + kubeadm_files(spec, number, nodes, trust)
    files = list_identity_files(spec, trust, host_key) + etcd_files(spec, number, nodes, trust)
    if spec.control_plane == "systemd":
        files += control_plane_files(spec, nodes[number - 1], number, nodes, trust)
    return files


def spare_files(spec: LabSpec, nodes: tuple[Node, ...], node: Node, trust: Trust, host_key: SshKey) -> list[NodeFile]:
    """A node whose units are not enabled, or one on which kubeadm has not run."""
    if spec.control_plane == "static-pods":
        return list_identity_files(spec, trust, host_key) + blank_files()
    files = node_files(spec, len(nodes) + 1, (*nodes, node), trust, host_key)
    own = {each.path for each in list_identity_files(spec, trust, host_key)}
    return [each for each in files if ".wants/" not in each.path or each.path in own]


def outside_files(
    spec: LabSpec, number: int, nodes: tuple[Node, ...], node: Node, trust: Trust, host_key: SshKey
) -> list[NodeFile]:
    """A control plane whose etcd is on other machines."""
    return list_identity_files(spec, trust, host_key) + control_plane_files(spec, node, number, nodes, trust)


def sandbox_files(spec: LabSpec, trust: Trust, host_key: SshKey) -> list[NodeFile]:
    """The programs, and nothing that runs."""
    files = list_identity_files(spec, trust, host_key) + program_files(spec)
    return files if spec.control_plane == "none" else [*files, kubernetes_program("kube-apiserver")]


def list_identity_files(spec: LabSpec, trust: Trust, host_key: SshKey) -> list[NodeFile]:
    """List machine id, host key, the authorized key, and what every machine of the shape has."""
    return [
        NodeFile("/etc/machine-id", f"{uuid4().hex}\n".encode(), 0o444),
        NodeFile("/etc/ssh/ssh_host_ed25519_key", host_key.private, 0o600),
        NodeFile("/etc/ssh/ssh_host_ed25519_key.pub", host_key.public + b"\n"),
        NodeFile("/home/quorate/.ssh/authorized_keys", trust.operator.public + b"\n", 0o600, "quorate"),
        *(hardened_files(spec) if spec.shape == "hardened" else ()),
        *list_newer_files(spec),
    ]


def etcd_files(spec: LabSpec, number: int, nodes: tuple[Node, ...], trust: Trust) -> list[NodeFile]:
    """The programs, the certificates and the unit."""
    node = nodes[number - 1]
    return [
        *program_files(spec),
        NodeFile("/etc/tmpfiles.d/etcd.conf", b"d /var/lib/etcd 0700 etcd etcd\n"),
        *list_member_certificates(spec, node, trust.etcd, trust.etcd_pairs),
        *(packaged_files(spec, node, nodes) if spec.shape in PACKAGES else own_files(spec, number, nodes)),
    ]


def sign_shared_pairs(spec: LabSpec, authority: Authority, machines: tuple[Node, ...]) -> dict[str, Pair]:
    """Sign the pairs that an installer copies to several nodes. Other shapes have none."""
    return INSTALLERS[spec.shape].sign_pairs(authority, machines) if spec.shape in INSTALLERS else {}


def list_member_certificates(
    spec: LabSpec, node: Node, authority: Authority, shared: Mapping[str, Pair]
) -> list[NodeFile]:
    """List the authority and the pairs of a member that a unit keeps."""
    if spec.shape in INSTALLERS:
        return list(INSTALLERS[spec.shape].list_certificate_files(authority, shared))
    hosts = (node.name, node.address, *LOCAL)
    return [
        NodeFile(f"{ETCD_PKI}/ca.crt", authority.pair.cert),
        *pair_files(f"{ETCD_PKI}/server", authority.sign(node.name, hosts=hosts), "etcd"),
        *pair_files(f"{ETCD_PKI}/peer", authority.sign(node.name, hosts=hosts), "etcd"),
    ]


def list_client_certificates(
    spec: LabSpec, node: Node, authority: Authority, shared: Mapping[str, Pair]
) -> list[NodeFile]:
    """List the authority and the pair with which an API server logs in to etcd."""
    if spec.shape == "kubespray":
        return kubespray.list_client_files(authority, shared, node)
    return [
        NodeFile(f"{KUBE_PKI}/etcd-ca.crt", authority.pair.cert),
        *pair_files(f"{KUBE_PKI}/apiserver-etcd-client", authority.sign("kube-apiserver")),
    ]


def own_files(spec: LabSpec, number: int, nodes: tuple[Node, ...]) -> list[NodeFile]:
    node = nodes[number - 1]
    if spec.shape != "kubespray":
        return unit_files(number, "etcd", etcd_unit(spec, node, nodes))
    return [
        *kubespray.list_variable_files(spec, node, nodes, etcd_flags(spec, node, nodes)),
        *unit_files(number, "etcd", kubespray.format_unit("etcd")),
        *unit_files(number, kubespray.EVENTS, kubespray.format_unit(kubespray.EVENTS)),
    ]


def packaged_files(spec: LabSpec, node: Node, nodes: tuple[Node, ...]) -> list[NodeFile]:
    """A unit that tells etcd nothing, and the variables that do."""
    package, unit = PACKAGES[spec.shape], "/usr/lib/systemd/system/etcd.service"
    links = ["multi-user.target.wants/etcd.service", *([package.alias] if package.alias else [])]
    return [
        NodeFile(unit, package.unit.encode()),
        NodeFile(package.variables, package.environment(etcd_flags(spec, node, nodes)).encode()),
        *(NodeFile(f"/etc/systemd/system/{link}", target=unit) for link in links),
    ]


def program_files(spec: LabSpec) -> list[NodeFile]:
    programs = ("etcd", "etcdctl") if spec.etcd == "3.4" else ("etcd", "etcdctl", "etcdutl")
    return [NodeFile(f"{program_folder(spec)}/{name}", target=f"/opt/etcd/{name}") for name in programs]


def kubernetes_program(name: str) -> NodeFile:
    return NodeFile(f"/usr/local/bin/{name}", target=f"/opt/kubernetes/{name}")


def control_plane_files(
    spec: LabSpec, node: Node, number: int, members: tuple[Node, ...], trust: Trust
) -> list[NodeFile]:
    """Three units, each with an identity of its own."""
    signs = trust.kubernetes.sign
    programs = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl")
    users = {name: f"system:kube-{name}" for name in ("controller-manager", "scheduler")}
    flags = kubespray.build_api_server_flags(node, members[: spec.members]) if spec.shape == "kubespray" else {}
    return [
        *(kubernetes_program(name) for name in programs),
        *pair_files(f"{KUBE_PKI}/ca", trust.kubernetes.pair),
        *list_client_certificates(spec, node, trust.etcd, trust.etcd_pairs),
        *pair_files(
            f"{KUBE_PKI}/apiserver",
            signs("kube-apiserver", hosts=(node.name, node.address, *LOCAL, *KUBERNETES_NAMES)),
        ),
        NodeFile(f"{KUBE_PKI}/sa.pub", trust.service_accounts.cert),
        NodeFile(f"{KUBE_PKI}/sa.key", trust.service_accounts.key, 0o600),
        *(
            NodeFile(
                f"/etc/kubernetes/{name}.conf",
                format_kubeconfig(node.api_url, trust.kubernetes.pair.cert, signs(user, user), user),
                0o600,
            )
            for name, user in users.items()
        ),
        *unit_files(number, "kube-apiserver", apiserver_unit(node, members, flags)),
        *unit_files(number, "kube-controller-manager", controller_manager_unit()),
        *unit_files(number, "kube-scheduler", scheduler_unit()),
    ]


def pair_files(stem: str, pair: Pair, owner: str = "root") -> list[NodeFile]:
    return [NodeFile(f"{stem}.crt", pair.cert), NodeFile(f"{stem}.key", pair.key, 0o600, owner)]


def unit_files(number: int, name: str, text: str) -> list[NodeFile]:
    """Enabled, so that it comes up with the machine."""
    path = f"{unit_folder(number)}/{name}.service"
    wanted = f"/etc/systemd/system/multi-user.target.wants/{name}.service"
    return [NodeFile(path, text.encode()), NodeFile(wanted, target=path)]
