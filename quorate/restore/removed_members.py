"""Members that an operation has removed and that the inventory still lists. A restore would bring them back."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.advice import advise
from quorate.cluster.state import ClusterState
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.errors import BadInput
from quorate.etcd.membership import get_member_list
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster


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
