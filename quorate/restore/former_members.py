"""How the members have changed since a backup, and which role their Nodes need after its restore."""

import shlex
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.backup.catalogue import Manifest
from quorate.cluster.data_source import RestoreOrigin
from quorate.discovery.installation import RANDOM_ENDING
from quorate.inventory.machines import Member
from quorate.node.join.kubeadm_settings import copy_taints
from quorate.ports import CRI_SOCKET_ANNOTATION, KubeNode

ROLE_PREFIX = "node-role.kubernetes.io/"
CONTROL_PLANE_LABELS = frozenset({f"{ROLE_PREFIX}control-plane", f"{ROLE_PREFIX}master"})
LOAD_BALANCER_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"  # kubeadm sets it with the role


@dataclass(frozen=True, slots=True)
class MemberChanges:
    """The differences between the members of a backup and those of the inventory."""

    added: tuple[str, ...] = ()  # members that the backup does not know, or knows at another address
    removed: tuple[str, ...] = ()  # members that only the backup knows
    former_hosts: tuple[str, ...] = ()  # names and addresses that only the backup knows


def compare_members(origin: RestoreOrigin, members: tuple[Member, ...]) -> MemberChanges:
    """Compare with the members of a backup. Those of a member's own data are not known in advance."""
    if not isinstance(origin, Manifest) or not origin.members:
        return MemberChanges()
    present = {host for each in members for host in (each.name, *each.hosts)}
    then = {name_former_member(each.name, present): list_url_hosts(each.peer_urls) for each in origin.members}
    return MemberChanges(
        added=tuple(each.name for each in members if not then.get(each.name, set()) & set(each.hosts)),
        removed=tuple(name for name in then if name and name not in present),
        former_hosts=tuple(sorted(set(then).union(*then.values()) - present - {""})),
    )


def name_former_member(name: str, present: set[str]) -> str:
    """Return the name by which the inventory knows a member. K3s and RKE2 add an ending to that of the node."""
    node = RANDOM_ENDING.sub("", name)
    return node if name not in present and node in present else name


def list_url_hosts(urls: Iterable[str]) -> set[str]:
    return {urlsplit(url).hostname or "" for url in urls}


def describe_member_changes(changes: MemberChanges, left_out: Collection[str]) -> Iterator[str]:
    for name in (each for each in changes.added if each not in left_out):
        yield f"the backup does not know {name} at its present address; it stays a member"
    for name in changes.removed:
        yield f"{name} was a member at the backup; it does not become one again"


@dataclass(frozen=True, slots=True)
class NodeRole:
    """The labels and taints that make a Node one of the control plane."""

    labels: dict[str, str]
    taints: tuple[str, ...]
    cri_socket: str = ""  # without this annotation, kubeadm before 1.34 upgrades no node

    def format_commands(self, node: str) -> str:
        commands = [f"kubectl label node {node} {' '.join(f'{key}={value}' for key, value in self.labels.items())}"]
        if self.taints:
            commands.append(f"kubectl taint node {node} {' '.join(self.taints)}")
        if self.cri_socket:
            annotation = shlex.quote(f"{CRI_SOCKET_ANNOTATION}={self.cri_socket}")
            commands.append(f"kubectl annotate --overwrite node {node} {annotation}")
        return " && ".join(commands)


def has_control_plane_role(node: KubeNode) -> bool:
    return not CONTROL_PLANE_LABELS.isdisjoint(node.labels)


def find_control_plane_role(nodes: Iterable[KubeNode]) -> NodeRole | None:
    """Find what all control-plane Nodes have in common; None if no Node has that role."""
    marked = [each for each in nodes if has_control_plane_role(each)]
    if not marked:
        return None
    labels = {
        key: value
        for key, value in marked[0].labels.items()
        if (key.startswith(ROLE_PREFIX) or key == LOAD_BALANCER_LABEL) and all(key in each.labels for each in marked)
    }
    taints = copy_taints([each.taints for each in marked]) or ()
    return NodeRole(labels, taints, max(each.cri_socket for each in marked))
