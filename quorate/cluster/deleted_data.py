"""Detect data that was deleted under a running etcd. It serves from open files that are lost when it exits.

etcd exits by itself within half a minute, when it looks for old snapshots to remove and finds no directory.
"""

from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.supervised_processes import get_etcd_process, get_process


def is_data_deleted(settings: Cluster, node: NodeState | None) -> bool:
    """Tell whether etcd runs on the inventory's data directory although that has no database."""
    if node is None:
        return False
    state, data_dir = get_etcd_process(settings).seen(node), settings.etcd.data_dir
    is_running = get_process(state.unit).is_running(state)
    return is_running and state.data_dir == data_dir and not node.has_database(data_dir)


def find_ending_members(settings: Cluster, seen: ClusterState) -> frozenset[str]:
    """Return the members that answer but will soon exit."""
    return frozenset(name for name in seen.answering if is_data_deleted(settings, seen.reachable.get(name)))


def is_quorum_ending(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether there is a quorum that will be lost with these members."""
    ending = find_ending_members(settings, seen)
    return bool(ending) and seen.has_quorum and len(seen.answering) - len(ending) < seen.quorum
