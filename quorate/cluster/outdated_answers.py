"""Find answers of members that were outdated before the survey ended.

A member answers in milliseconds, and the probe of its node takes much longer. If etcd exits in between, the survey
has a member that serves on a node where none runs. Only the member can settle that, because the inventory may name
the wrong process or directory.
"""

from collections.abc import Mapping

from quorate.cluster.state import ClusterState
from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.supervised_processes import get_etcd_process


def list_doubtful_members(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the members that have answered, although their nodes show no running etcd or no data."""
    nodes = seen.reachable
    return tuple(name for name in seen.answering if name in nodes and not runs_with_data(settings, nodes[name]))


def runs_with_data(settings: Cluster, node: NodeState) -> bool:
    etcd = get_etcd_process(settings)
    return etcd.is_running(etcd.seen(node)) and node.has_database(settings.etcd.data_dir)


def select_exited_members(statuses: Mapping[str, EtcdStatus | NoAnswer]) -> dict[str, NoAnswer]:
    """Select the queries that have failed. A time-out does not count, because the member may only be slow."""
    return {name: each for name, each in statuses.items() if isinstance(each, NoAnswer) and not each.late}


def is_quorum_doubtful(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether a read has succeeded, although both members and nodes show that too few members are left."""
    nodes, exited = seen.reachable, select_exited_members(seen.etcd)
    has_exit = any(name in nodes and not runs_with_data(settings, nodes[name]) for name in exited)
    return seen.has_quorum and has_exit and sum(not each.learner for each in seen.answering.values()) < seen.quorum
