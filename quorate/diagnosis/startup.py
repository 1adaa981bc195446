"""Recognize members that are just starting: they have their data and will soon form a quorum."""

from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.diagnosis.member_data import find_damage_message
from quorate.errors import NoAnswer, Unreachable
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.probe import NodeState, UnitState


def may_soon_serve(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether starting members will form a quorum, as after a reboot. A restore now would discard their data."""
    if seen.has_quorum or len(seen.cluster_ids) > 1:
        return False
    ill = {cause.member for cause in find_outage_causes(settings, seen)}
    coming = [each for each in settings.members if each.name not in ill and is_member_starting(settings, each, seen)]
    return bool(coming) and len(coming) + len(seen.answering) >= seen.quorum


def is_member_starting(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether a member runs, starts or restarts on intact data but does not answer yet."""
    node, etcd = seen.nodes.get(member.name), seen.etcd.get(member.name)
    if not isinstance(node, NodeState) or not isinstance(etcd, NoAnswer) or etcd.kind != Unreachable.kind:
        return False
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    runs = unit.state in {"active", "activating", "deactivating"} and not unit.assert_failed
    return runs and node.has_database(settings.etcd.data_dir) and not find_damage_message(node)
