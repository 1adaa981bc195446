"""Correct what an older backup says about the control plane: kubeadm's record, and the roles of Nodes.

A failure here never fails the restore; it becomes a finding with the command to run by hand.
"""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import cycle

from activities.cluster.queries import ForwardedApis, ask_all
from activities.engine.audited import AuditWriter
from activities.engine.deadlines import Deadline, start_deadline
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from quorate.cluster.comparison.observations import find_kube_node, find_running_images
from quorate.cluster.comparison.regressions import EDIT_RECORD
from quorate.common.errors import Denied, QuorateError, Unreachable
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_results import Leftover
from quorate.inventory.machines import is_loopback_url
from quorate.kubernetes.kubeadm import (
    correct_etcd_arguments,
    correct_server_list,
    correct_versions,
    has_local_etcd,
    list_record_edits,
)
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.flags.unknown_flags import drop_removed_arguments
from quorate.node.programs.restore_tool import parse_image_version
from quorate.ports import ApiServerClient
from quorate.restore.former_members import find_control_plane_role, has_control_plane_role, list_url_hosts

POLL_S = 1.0
SURVEY_S = 30.0
Correction = Callable[[ApiServerClient, AuditWriter], None]


@dataclass(frozen=True)
class CorrectionActivities:
    services: Services
    apis: ForwardedApis

    @define_step("kubernetes.correct_record")
    def correct_record(self, step: ClusterStep) -> Facts:
        """Record the versions and flags that run, and the present members: kubeadm would start the recorded ones."""
        task, deadline = step.task, start_deadline(step.clock, step.task.patience_s)
        nodes = {node_plan.member: node_plan.node for node_plan in task.shares}
        states = ask_all(nodes, lambda name: self.services.hosts.survey(nodes[name], Probe(running=True)), SURVEY_S)
        images = find_running_images(each for each in states.values() if isinstance(each, NodeState))
        version, unknown = task.snapshot.etcd_version, ""

        def correct(api: ApiServerClient, audit: AuditWriter) -> None:
            nonlocal unknown
            old = api.read_kubeadm_config()
            new = correct_etcd_arguments(correct_versions(old, images, version), images)
            new = drop_removed_arguments(new, recorded_for=version, running=parse_image_version(images.etcd))
            if task.added_members or task.former_hosts:
                urls = tuple(
                    node_plan.target.url for node_plan in task.shares if not is_loopback_url(node_plan.target.url)
                )
                new = correct_server_list(new, urls, task.former_hosts)
            if edits := list_record_edits(old, new):
                audit.record_call(
                    ("configmap", "kube-system/kubeadm-config", *edits), lambda: api.write_kubeadm_config(new)
                )
            if has_local_etcd(old) and not images.etcd:
                unknown = "the nodes did not answer in time, or do not all have the same image of etcd"

        if error := self._correct_through_any(step, deadline, correct) or unknown:
            finding = (
                f"kubeadm's record may name the versions and members of the backup, and was not corrected: {error}; "
                f"compare it with what runs: `{EDIT_RECORD}`"
            )
            return Leftover(finding).encode()
        return Leftover("").encode()

    @define_step("kubernetes.restore_roles")
    def restore_roles(self, step: ClusterStep) -> Facts:
        """Give the Nodes that the backup does not know the role of those that it knows: they register as workers."""
        deadline = start_deadline(step.clock, step.task.patience_s)
        added = (node_plan for node_plan in step.task.shares if node_plan.member in step.task.added_members)
        findings = (self._restore_role(step, deadline, node_plan) for node_plan in added)
        return Leftover("\n".join(filter(None, findings))).encode()

    def _restore_role(self, step: ClusterStep, deadline: Deadline, node_plan: NodePlan) -> str:
        commands = "kubeadm init phase mark-control-plane"

        def mark(api: ApiServerClient, audit: AuditWriter) -> None:
            nonlocal commands
            nodes = api.nodes()
            role, node = find_control_plane_role(nodes), find_kube_node(nodes, list_node_hosts(node_plan))
            if role is None or (node and has_control_plane_role(node)):
                return
            commands = role.format_commands(node.name if node else node_plan.member)
            if node is None:
                raise Unreachable("its kubelet has not registered it")
            argv = ("node", node.name, *map("=".join, role.labels.items()), *role.taints)
            audit.record_call(argv, lambda: api.mark_node(node.name, role.labels, role.taints, role.cri_socket))

        error = self._correct_through_any(step, deadline, mark)
        return error and (
            f"the Node of {node_plan.member} has not got the role of the control plane, so any pod may be scheduled "
            f"there: {error}; give it the role: `{commands}`"
        )

    def _correct_through_any(self, step: ClusterStep, deadline: Deadline, correction: Correction) -> str:
        """Try one API server after another until the deadline. Return the last error, or "" after a success."""
        task, nodes = step.task, [node_plan.node for node_plan in step.task.shares]
        journal, urls = self.services.journals(task.operation), cycle(task.api_urls)

        def correct() -> None:
            with self.apis.at(task.kubeconfig, url := next(urls), nodes) as api:
                correction(api, AuditWriter(journal, step.ticket, url, step.clock))

        try:
            deadline.retry(correct, POLL_S, lambda error: not isinstance(error, Denied))
        except QuorateError as error:
            return str(error)
        return ""


def list_node_hosts(node_plan: NodePlan) -> frozenset[str]:
    """List the names and addresses by which Kubernetes may know a member's machine."""
    client_urls = () if is_loopback_url(node_plan.target.url) else (node_plan.target.url,)
    return frozenset({node_plan.member, node_plan.node.host, *list_url_hosts((*node_plan.peer_urls, *client_urls))})
