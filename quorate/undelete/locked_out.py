"""The way out for an administrator of kubeadm whose role binding is deleted. Quorate only prints the command."""

from collections.abc import Mapping

from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.inventory.models import Cluster
from quorate.remote.command import format_root_shell
from quorate.undelete.exact_gates import SUPER_ADMIN_FILE, ControlNode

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
