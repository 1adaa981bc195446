"""Decide how an exact undelete keeps the controllers from its objects, and what its fence covers."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from quorate.continuous.object_keys import parse_object_key
from quorate.engine.undeletion import ObjectName, Omission, Undeletion
from quorate.inventory.models import Cluster
from quorate.kubernetes.admission_fence import FenceScope
from quorate.kubernetes.kinds import KubeObject, get_annotations
from quorate.kubernetes.recreation import RecreatedObject
from quorate.undelete.comparison import DEFINITION_KIND

OWNER_ANNOTATION = "objectset.rio.cattle.io/owner-gvk"
ADDON_EFFECT = "K3s applies its manifest again at the restart, which resets edits; --through-api restarts nothing"

WATCH_S = 2  # for the watches of operators, which then have all that was written
# The watch of a deleted definition fails, and client-go tries it again after at most 60 s.
FAILED_WATCH_S = 65


class ExactWay(Enum):
    FENCE = auto()
    FENCE_AND_RESTART = auto()  # the garbage collector remembers the uids of deleted owners
    PAUSE = auto()  # every controller manager stops, because the cluster takes no fence
    CREATION = auto()  # the objects are created from their records through the API


@dataclass(frozen=True, slots=True)
class WayFacts:
    takes_fence: bool
    has_owners: bool  # an object whose record is written had dependents
    silent: Collection[str]  # the nodes and API servers that do not answer
    serving_count: int  # of the members of etcd


def choose_way(settings: Cluster, facts: WayFacts) -> ExactWay:
    if not facts.takes_fence:
        return ExactWay.CREATION if facts.silent else ExactWay.PAUSE
    if not facts.has_owners:
        return ExactWay.FENCE
    is_too_risky = settings.distribution and restart_costs_quorum(len(settings.members), facts.serving_count - 1)
    return ExactWay.CREATION if is_too_risky else ExactWay.FENCE_AND_RESTART


def restart_costs_quorum(member_count: int, other_serving_count: int) -> bool:
    """Judge the restart of a server that runs etcd. A cluster that never has a spare member has no quorum to keep."""
    return other_serving_count < member_count - 1 and other_serving_count <= member_count // 2


def list_addon_parts(undeletion: Undeletion, objects: Mapping[ObjectName, RecreatedObject]) -> Iterator[Omission]:
    """List the objects that come from a file in the directory `manifests` of K3s."""
    for name in undeletion.creates:
        if get_annotations(objects[name].former).get(OWNER_ANNOTATION, "").endswith("Kind=Addon"):
            yield Omission(name.format_outside(undeletion.namespace), ADDON_EFFECT)


def build_fence_scope(undeletion: Undeletion, objects: Mapping[ObjectName, RecreatedObject]) -> FenceScope:
    """Cover a namespace that comes back. Elsewhere cover the objects, what they own, and their volumes."""
    namespaces = {name.name for name in undeletion.creates if (name.group, name.kind) == ("", "Namespace")}
    others = [objects[name] for name in undeletion.creates if name.namespace not in namespaces]
    # The token controller fills a new token, and gives up after a few seconds.
    tokens = {objects[name].key for name in undeletion.through_api if objects[name].is_secret}
    others = [each for each in others if each.key not in tokens]
    keys = filter(None, (parse_object_key(each.key.encode()) for each in others))
    names = {(key.resource.partition(".")[0], key.namespace, key.name) for key in keys}
    names |= {("persistentvolumes", "", each.volume) for each in undeletion.binds}
    owners = {(each.kind, each.former["metadata"].get("namespace", ""), each.old_uid) for each in others}
    return FenceScope(namespaces, names, owners)


def choose_watch_s(undeletion: Undeletion) -> int:
    """Choose how long the fence stands after the write. An operator that lacks a resource may delete its Secrets."""
    groups = {name.name.partition(".")[2] for name in undeletion.creates if name.kind == DEFINITION_KIND}
    return FAILED_WATCH_S if any(name.group in groups for name in undeletion.creates) else WATCH_S


def list_owners_first(
    names: Collection[ObjectName], objects: Mapping[ObjectName, RecreatedObject]
) -> list[ObjectName]:
    """Sort objects so that the garbage collector finds the owners of all that is written, wherever the write ends."""
    by_uid, depths = {objects[name].old_uid: objects[name] for name in names}, dict[str, int]()

    def measure_depth(each: RecreatedObject) -> int:
        if each.old_uid not in depths:
            depths[each.old_uid] = 0  # owners may form a circle
            owners = (by_uid[owner["uid"]] for owner in each.owners if owner["uid"] in by_uid)
            depths[each.old_uid] = max(map(measure_depth, owners), default=-1) + 1
        return depths[each.old_uid]

    return sorted(names, key=lambda name: measure_depth(objects[name]))


def get_lease_holder(lease: KubeObject | None) -> str:
    return str((lease or {}).get("spec", {}).get("holderIdentity") or "")


def select_leading_nodes(holder: str, host_names: Mapping[str, str]) -> list[str]:
    """Select the nodes whose controller manager may have started its controllers. Without an election, all have."""
    return [node for node, host in host_names.items() if not holder or holder.rpartition("_")[0] == host]
