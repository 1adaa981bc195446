"""The steps that only clusters of kubeadm have: a whole node joins, and kubeadm's configuration follows a change."""

from collections.abc import Iterator
from dataclasses import dataclass

from activities.cluster.tunnels import ForwardedApis
from activities.engine.step_context import ClusterStep, define_step
from activities.rolling.membership_changes import promote_learner, remove_member
from activities.rolling.rolling_cluster import RollingActivities, RollingCluster
from quorate.errors import DidNotConverge
from quorate.etcd.readiness import SETTLED_S
from quorate.kubernetes.kubeadm_config import set_etcd_image
from quorate.kubernetes.kubeadm_record import set_etcd_arguments, set_etcd_servers
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.join.kubeadm_join import (
    CONFIG_QUERY,
    KubeadmJoin,
    build_node_deletion,
    find_joined_member,
    format_join_config,
)
from quorate.node.join.kubeadm_settings import JoinSettings
from quorate.node.supervision.log_errors import build_error_query, choose_cause_line, find_exit_reason
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command
from quorate.rolling.api_servers import get_host


@dataclass(frozen=True)
class KubeadmActivities(RollingActivities):
    apis: ForwardedApis

    @define_step("kubeadm.join")
    def join(self, step: ClusterStep) -> None:
        """Run `kubeadm join`, unless it runs or has succeeded. What a failed one has left is removed first."""
        cluster = self.rolling.open_cluster(step)
        name, join = cluster.task.member, KubeadmJoin(cluster.task.operation, cluster.get_home())
        if not join.is_under_way(cluster.claim(name, join.look())):
            reset_node(cluster)
            cluster.settle(SETTLED_S)
            cluster.run_commands(name, *join.start(invite_node(cluster, join)))
        try:
            cluster.converge(name, join.look(), join.wait)
        except DidNotConverge as error:
            raise DidNotConverge("; ".join((str(error), *quote_logs(cluster, join)))) from error
        run_on_present_node(cluster, join.revoke())
        promote_learner(cluster)

    @define_step("kubeadm.reset")
    def reset(self, step: ClusterStep) -> None:
        reset_node(self.rolling.open_cluster(step))

    @define_step("kubeadm.record")
    def record(self, step: ClusterStep) -> None:
        """Record the members' URLs, or etcd's image or flags: kubeadm would bring back the old ones."""
        self.rolling.open_cluster(step).retry(lambda: self._record(step))

    def _record(self, step: ClusterStep) -> None:
        task = step.task
        url, image = task.api_urls[0], task.detail.release.image if task.detail.release else ""
        with self.apis.at(task.kubeconfig, url, [node_plan.node for node_plan in task.shares]) as api:
            old = api.read_kubeadm_config()
            if edit := task.detail.edit:
                new, what = set_etcd_arguments(old, dict(edit.flags)), " ".join(map("=".join, edit.flags))
                if new == old:
                    return
            else:
                new = set_etcd_image(old, image) if image else set_etcd_servers(old, task.detail.urls)
                what = image or ",".join(task.detail.urls)
            pen = self.services.open_audit(step.ticket, url)
            pen.record_call(("configmap", "kube-system/kubeadm-config", what), lambda: api.write_kubeadm_config(new))


def invite_node(cluster: RollingCluster, join: KubeadmJoin) -> str:
    """Let a present node make the secrets for a join, and return the new node's configuration."""
    present, node_plan = cluster.task.members[-1], cluster.task.get_node_plan()
    config, path = cluster.read_output(present, CONFIG_QUERY), f"{cluster.get_home(present)}/kubeadm.yaml"
    cluster.run_commands(present, build_write_command(path, config))
    cluster.run_commands(node_plan.member, *join.begin([each.unit for each in (node_plan.etcd, *node_plan.control)]))
    invitation, settings = cluster.read_output(present, join.invite(path)), cluster.task.detail.join or JoinSettings()
    return format_join_config(
        config, invitation, settings, name=node_plan.member, host=get_host(node_plan.peer_urls[0])
    )


def quote_logs(cluster: RollingCluster, join: KubeadmJoin) -> Iterator[str]:
    """Quote etcd unless it votes, and else the API server: kubeadm only says that it has waited in vain."""
    node_plan = cluster.task.get_node_plan()
    status = cluster.including(node_plan.member).statuses().get(node_plan.member)
    if status is None or status.learner:
        lines = cluster.read_output(node_plan.member, build_error_query(node_plan.etcd)).splitlines()
        yield f"the log of etcd says: {find_exit_reason(lines) or 'nothing'}"
    else:
        for process in (each for each in node_plan.control if each.role == API_SERVER_PROGRAM):
            line = choose_cause_line(cluster.read_output(node_plan.member, build_error_query(process)))
            yield f"the log of {process.role} says: {line or 'nothing'}"
    journal = cluster.read_output(node_plan.member, join.build_log_query())
    yield f"the journal of kubeadm ends: {' '.join(journal.split())}"


def reset_node(cluster: RollingCluster) -> None:
    """Remove the member first: `kubeadm reset` leaves it in the list if it cannot reach etcd."""
    task = cluster.task
    name, join = task.member, KubeadmJoin(task.operation, cluster.get_home())
    if join.begun in cluster.claim(name, join.look()).paths:
        cluster.run_commands(name, join.stop())
        remove_joined_member(cluster)
        cluster.run_commands(name, *join.reset(task.get_node_plan().data_dir, task.detail.join or JoinSettings()))
        run_on_present_node(cluster, build_node_deletion(name), join.revoke())
        cluster.run_commands(name, join.end())


def remove_joined_member(cluster: RollingCluster) -> None:
    """Remove the member that kubeadm has added, whichever URL it has. A voter that stayed would be dead."""
    node_plan, others = cluster.task.get_node_plan(), [each.peer_urls for each in cluster.node_plans.values()]
    with cluster.leader() as etcd:
        row = find_joined_member(etcd.look().members, node_plan.member, node_plan.peer_urls, others)
    if row:
        remove_member(cluster if row.learner else cluster.including(node_plan.member), row.id)


def run_on_present_node(cluster: RollingCluster, *commands: Command) -> None:
    """Repeat the commands, because an API server may pause after a change of the members."""
    cluster.retry(lambda: cluster.run_commands(cluster.task.members[-1], *commands))
