"""See a second etcd on the members' nodes as a cluster of its own, so that it is restarted with the same care."""

from collections.abc import Iterator
from dataclasses import replace

from activities.rolling.rolling_cluster import RollingCluster
from quorate.engine.approved_plan import NodePlan
from quorate.node.tls.other_etcd import OtherEtcd


def list_other_clusters(cluster: RollingCluster) -> Iterator[RollingCluster]:
    """List the other clusters of the step. A step about one node has only those with a member there."""
    task = cluster.task
    for cluster_id in dict.fromkeys(each.cluster_id for each in task.detail.other_etcds):
        members = {each.node: each for each in task.detail.other_etcds if each.cluster_id == cluster_id}
        if not task.member or task.member in members:
            node_plans = tuple(
                build_other_node_plan(task.get_node_plan(name), each) for name, each in members.items()
            )
            yield replace(cluster, task=replace(task, shares=node_plans, members=tuple(members)), before={})


def build_other_node_plan(node_plan: NodePlan, other: OtherEtcd) -> NodePlan:
    target = other.build_target(node_plan.target, node_plan.node)
    return replace(node_plan, etcd=other.process, control=(), target=target, peer_urls=(other.peer_url,))
