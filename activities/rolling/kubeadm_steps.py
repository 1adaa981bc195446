"""The steps that only clusters of kubeadm have: a whole node joins, and kubeadm's configuration follows a change."""

from dataclasses import dataclass

from activities.cluster.tunnels import ForwardedApis
from activities.engine.audited import AuditWriter
from activities.restore.node_activities import define_activity
from activities.rolling.membership_changes import promote_learner, remove_new_member
from activities.rolling.rolling_cluster import RollingCluster, RollingServices
from quorate.converge import Receipt
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import DidNotConverge
from quorate.etcd.readiness import SETTLED_S
from quorate.kubernetes.kubeadm_config import set_etcd_image, set_external_endpoints
from quorate.node.kubeadm_join import CONFIG_QUERY, KubeadmJoin, build_invitation_command, format_join_config
from quorate.remote.command import build_write_commands
from quorate.rolling.api_servers import get_host


@dataclass(frozen=True)
class KubeadmActivities:
    rolling: RollingServices
    apis: ForwardedApis

    @define_activity("kubeadm.join")
    def join(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, join_node)

    @define_activity("kubeadm.reset")
    def reset(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, reset_node)

    @define_activity("kubeadm.record")
    def record(self, task: ClusterStepInput) -> Receipt:
        """Write the members' URLs, or etcd's image, into the ConfigMap: kubeadm would bring back the old ones."""
        return self.rolling.run(task, lambda cluster: cluster.insist(lambda: self._record(cluster)))

    def _record(self, cluster: RollingCluster) -> None:
        task, services = cluster.task, cluster.services
        url, image = task.api_urls[0], task.detail.release.image if task.detail.release else ""
        with self.apis.at(task.kubeconfig, url, [share.node for share in task.shares]) as api:
            old = api.read_kubeadm_config()
            new = set_etcd_image(old, image) if image else set_external_endpoints(old, task.detail.urls)
            pen = AuditWriter(services.journals(task.operation), cluster.ticket, url, services.clock)
            argv = ("configmap", "kube-system/kubeadm-config", image or ",".join(task.detail.urls))
            pen.called(argv, lambda: api.write_kubeadm_config(new))


def join_node(cluster: RollingCluster) -> None:
    """Run `kubeadm join`, unless it runs or has succeeded. What a failed one has left is removed first."""
    name, join = cluster.task.member, KubeadmJoin(cluster.task.operation, cluster.get_home())
    if not join.is_under_way(cluster.claim(name, join.look())):
        reset_node(cluster)
        cluster.settle(SETTLED_S)
        cluster.run_commands(name, *join.start(invite_node(cluster)))
    try:
        cluster.converge(name, join.look(), join.wait)
    except DidNotConverge as error:
        said = cluster.read_output(name, join.build_log_query())
        raise DidNotConverge(f"{error}; its journal ends: {said.strip()}") from error
    promote_learner(cluster)


def invite_node(cluster: RollingCluster) -> str:
    """Let a present node make the secrets for a join, and return the new node's configuration."""
    present, share = cluster.task.members[-1], cluster.task.get_share()
    config, path = cluster.read_output(present, CONFIG_QUERY), f"{cluster.get_home(present)}/kubeadm.yaml"
    cluster.run_commands(present, *build_write_commands(path, config))
    invitation = cluster.read_output(present, build_invitation_command(path))
    return format_join_config(config, invitation, name=share.member, host=get_host(share.peer_urls[0]))


def reset_node(cluster: RollingCluster) -> None:
    """Remove the member first: `kubeadm reset` leaves it in the list if it cannot reach etcd."""
    name, join = cluster.task.member, KubeadmJoin(cluster.task.operation, cluster.get_home())
    if join.begun in cluster.claim(name, join.look()).paths:
        cluster.run_commands(name, join.stop())
        remove_new_member(cluster)
        cluster.run_commands(name, *join.reset(cluster.task.get_share().data_dir))
