"""How the members have changed since a backup, and those that were removed but are still in the inventory."""

import shlex
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.backup.catalogue import Manifest
from quorate.cluster.data_source import RestoreOrigin
from quorate.cluster.discovery.installation import RANDOM_ENDING
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.etcd.membership import get_member_list
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.join.kubeadm_join import copy_taints
from quorate.ports import CRI_SOCKET_ANNOTATION, KubeNode

# How the members have changed since a backup, and which role their Nodes need after its restore.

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


# Members that an operation has removed and that the inventory still lists. A restore would bring them back.


@dataclass(frozen=True, slots=True)
class RemovedMember:
    """A member that left its cluster at `removed_at`. An entry with other peer URLs is a new machine."""

    name: str
    peer_urls: tuple[str, ...]
    operation: str
    removed_at: float

    def is_entry(self, member: Member) -> bool:
        return (member.name, member.peer_urls) == (self.name, self.peer_urls)


def select_listed(cluster: Cluster, removed: Iterable[RemovedMember]) -> tuple[RemovedMember, ...]:
    return tuple(each for each in removed if any(map(each.is_entry, cluster.members)))


def drop_removed_members(cluster: Cluster, removed: Iterable[RemovedMember]) -> Cluster:
    """Return the cluster without these members and their API servers.

    If the inventory lists only removed members, a person has chosen to go back to them, and it stays as it is.
    """
    names = {each.name for each in select_listed(cluster, removed)}
    staying = tuple(each for each in cluster.members if each.name not in names)
    if not names or not staying:
        return cluster
    kubernetes, hosts = cluster.kubernetes, {host for m in cluster.members if m.name in names for host in m.hosts}
    if kubernetes and (urls := tuple(url for url in kubernetes.api_urls if urlsplit(url).hostname not in hosts)):
        kubernetes = kubernetes.model_copy(update={"api_urls": urls})
    return cluster.model_copy(update={"members": staying, "kubernetes": kubernetes})


def leave_out_removed(
    request: OperationRequest[RestoreOptions], removed: Iterable[RemovedMember]
) -> OperationRequest[RestoreOptions]:
    """Return the request for the remaining members; the same object if all remain."""
    settings = drop_removed_members(request.settings, removed)
    if settings is request.settings:
        return request
    gone = {each.name for each in request.settings.members} - {each.name for each in settings.members}
    if request.options.from_member in gone:
        raise BadInput(
            f"{request.options.from_member} was removed from {request.cluster}, so its data is not the cluster's",
            next=advise("inspect", request.cluster),
        )
    options = replace(
        request.options,
        without=tuple(name for name in request.options.without if name not in gone),
        powered_off=tuple(claim for claim in request.options.powered_off if claim.partition("=")[0] not in gone),
    )
    return replace(request, settings=settings, options=options)


def has_rejoined(member: RemovedMember, seen: ClusterState) -> bool:
    """Tell whether somebody has added the member again by hand: the cluster lists it, or a later backup does."""
    if seen.has_quorum:
        return any(set(row.peer_urls) & set(member.peer_urls) for row in get_member_list(seen.answering))
    later = [each for each in seen.counting if each.created_at.timestamp() > member.removed_at]
    return any(set(row.peer_urls) & set(member.peer_urls) for each in later[-1:] for row in each.members)


def describe_removed_member(member: RemovedMember) -> str:
    return f"{member.name} is not restored, because {member.operation} has removed it: delete it from the inventory"
