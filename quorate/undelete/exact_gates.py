"""The reasons not to write former records into etcd.

No record tells the version of Kubernetes that wrote it. So no gate looks for an upgrade: the cluster has to serve
the API version of each record, or its stable successor with the same fields.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from quorate.backup.catalogue import Manifest
from quorate.cluster.state import Lineage
from quorate.common.errors import NoAnswer
from quorate.common.quantities import join_first
from quorate.engine.gates import GateRule, Override
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.inventory.models import Cluster
from quorate.kubernetes.encryption import EncryptionConfig
from quorate.remote.command import format_root_shell

NAMES_SHOWN = 3
SUPER_ADMIN_FILE = "/etc/kubernetes/super-admin.conf"


@dataclass(frozen=True, slots=True)
class ControlNode:
    """The facts that the exact way needs about one node of the control plane."""

    encryption: EncryptionConfig = field(default_factory=EncryptionConfig, repr=False)
    config_file: str = ""  # of a server of K3s
    obstacle: str = ""  # why its controller manager cannot be stopped and started
    host_name: str = ""  # with which the name of its controller manager begins
    has_super_admin: bool = False  # it has kubeadm's kubeconfig that needs no role binding


def check_control_nodes(answers: Mapping[str, object]) -> str:
    """Refuse unless every node and API server answers, and no node has an obstacle."""
    reasons = [
        *(each.reason for each in answers.values() if isinstance(each, NoAnswer)),
        *(
            f"{name}: {each.obstacle}"
            for name, each in answers.items()
            if isinstance(each, ControlNode) and each.obstacle
        ),
    ]
    return "; ".join(reasons)


def check_records(problems: Mapping[str, str]) -> str:
    """Refuse if any record has a problem. `problems` has a reason for each object, or ""."""
    names = dict[str, list[str]]()
    for name, reason in problems.items():
        names.setdefault(reason, []).append(name)
    groups = [f"{join_first(listed, NAMES_SHOWN)}: {why}" for why, listed in names.items() if why]
    return "; ".join(groups)


@dataclass(frozen=True, slots=True)
class RecordSource:
    """A backup that former records are read from. The cluster and the store are asked for ids only if needed."""

    manifest: Manifest
    is_trusted: bool
    read_cluster_id: Callable[[], str]
    list_own_ids: Callable[[], Collection[str]]


def check_source(source: RecordSource) -> str:
    """Refuse records that are not trusted, or are not from this cluster's history."""
    manifest = source.manifest
    if not source.is_trusted:
        return f"the backup {manifest.id} is suspect, quarantined, or not signed by a key in `trust`"
    cluster_id = source.read_cluster_id()
    if manifest.cluster_id == cluster_id or manifest.cluster_id in source.list_own_ids():
        return ""
    return f"{manifest.id} is from the cluster {manifest.cluster_id}, and this is {cluster_id}"


CONTROLLERS_RULE = GateRule("controllers-unstoppable", check_control_nodes, Override.NEVER)
RECORDS_RULE = GateRule("records-unreadable", check_records, Override.NEVER)
SOURCE_RULE = GateRule("records-foreign", check_source, Override.ALLOWED)


def list_ancestor_ids(cluster_id: str, lineages: Iterable[Lineage]) -> set[str]:
    """List the id of the cluster, and those that it had before its restores."""
    earlier, ids = {each.after: each.before for each in lineages}, set[str]()
    while cluster_id not in ids:
        ids.add(cluster_id)
        cluster_id = earlier.get(cluster_id, cluster_id)
    return ids


# The way out for an administrator of kubeadm whose role binding is deleted. Quorate only prints the command.

ADMINS = "kubeadm:cluster-admins"
ADMIN_BINDING_KEY = f"/registry/clusterrolebindings/{ADMINS}".encode()


def offer_admin_binding(settings: Cluster, nodes: Mapping[str, object]) -> tuple[RecoveryOption, ...]:
    """Offer to create the binding as kubeadm does, on the first node that has the stronger kubeconfig."""
    node = next((name for name, each in nodes.items() if isinstance(each, ControlNode) and each.has_super_admin), "")
    if not node:
        return ()
    creation = f"create clusterrolebinding {ADMINS} --clusterrole cluster-admin --group {ADMINS}"
    command = f"{format_root_shell(settings, node)} kubectl --kubeconfig {SUPER_ADMIN_FILE} {creation}"
    what = f"the role binding {ADMINS} is missing: create it again with {SUPER_ADMIN_FILE} of {node}"
    return (RecoveryOption("admin-binding", what, NO_LOSS, command, node),)
