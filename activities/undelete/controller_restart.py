"""Restart the controller manager that leads, so that its garbage collector forgets the deleted owners."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from activities.cluster.queries import ask_all, try_asking
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.undelete.control_plane import (
    LEADER_LEASE,
    NODE_S,
    ControllerHost,
    ControlNodes,
    free_leader_lease,
    list_guarded_nodes,
)
from quorate.common.errors import Refusal, Unreachable
from quorate.node.controllers import (
    DISARM,
    PAUSE_S,
    SCRIPT,
    TIMER_PROBE,
    ControllerPause,
    build_arm_command,
    find_controller_manager,
    is_armed,
)
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.ports import KubeObjectClient
from quorate.remote.command import Node
from quorate.undelete.exact_gates import ControlNode
from quorate.undelete.fence_choice import get_lease_holder, select_leading_nodes
from quorate.undelete.runbook import UndeleteStepInput

TIMER_S = 90  # the fence has twice as long


@dataclass(frozen=True, slots=True)
class ControllerRestart:
    """A node whose timer is armed still has to restart. The others have not started their controllers."""

    services: Services
    step: StepContext[UndeleteStepInput]
    nodes: ControlNodes
    armed: set[str] = field(default_factory=set)  # by this attempt

    @property
    def controller_manager(self) -> SupervisedProcess:
        process = find_controller_manager(self.step.task.request.settings)
        assert process, "the plan has checked it"
        return process

    def arm_timers(self, client: KubeObjectClient) -> None:
        """Arm the timer of the leader. One that has lost the lease has ended by itself."""
        leading = self._require_leading_nodes(client)
        for node in self._select_nodes(leading):
            self._reach_host(node).run_commands(build_arm_command(self.controller_manager, TIMER_S))
        for node in self._select_nodes(self.armed - set(leading)):
            try_asking(self._reach_host(node).run_commands, DISARM)
        self.armed.update(leading)

    def disarm_timers(self) -> None:
        for node, seen in self._survey_nodes():
            self._end_pause(node, seen)
            if is_armed(seen):
                self._reach_host(node).run_commands(DISARM)

    def restart_armed(self, client: KubeObjectClient, require_spare_member: Callable[[str], None]) -> None:
        """Restart one node after another. `require_spare_member` gets the name of a server with etcd before that.

        A node that does not answer matters only while it leads.
        """
        surveyed = self._survey_nodes()
        for node, seen in surveyed:
            self._end_pause(node, seen)
        holder = get_lease_holder(client.read_object(LEADER_LEASE))
        if holder and not {node.name for node, _ in surveyed}.issuperset(self._require_leading_nodes(client)):
            raise Unreachable(f"the node of the leading controller manager {holder} does not answer")
        for node in (node for node, seen in surveyed if is_armed(seen)):
            if self.controller_manager.runs_control_plane:
                require_spare_member(node.name)
                self._restart_server(node)
            else:
                self._stop_and_start(node)
            if holder and node.name in select_leading_nodes(holder, list_host_names(self.nodes)):
                self._free_lease(client, holder)

    def _restart_server(self, node: Node) -> None:
        self._reach_host(node).run_commands(*self.controller_manager.build_restart_commands(), DISARM)
        host = self.services.hosts.at(node, self.controller_manager.look(), self.step.ticket)
        self.step.converge_host(host, ControllerPause(self.controller_manager).finish_start, NODE_S)

    def _stop_and_start(self, node: Node) -> None:
        host = self._reach_host(node)
        host.stop_process(PAUSE_S)
        host.start_process()
        host.run_commands(DISARM)

    def _free_lease(self, client: KubeObjectClient, holder: str) -> None:
        """Spare the next leader its wait for the one that has ended. It would lead after 15 s without this."""
        try:
            free_leader_lease(
                client, self.services.open_audit(self.step.ticket, self.step.task.request.cluster), holder
            )
        except Refusal, Unreachable:
            return

    def _end_pause(self, node: Node, seen: NodeState) -> None:
        """Start a controller manager that an earlier attempt has left stopped."""
        if SCRIPT in seen.paths:
            self._reach_host(node).start_process()

    def _require_leading_nodes(self, client: KubeObjectClient) -> list[str]:
        leading, problem = find_leading_nodes(client, self.nodes)
        if problem:
            raise Unreachable(problem)
        return leading

    def _survey_nodes(self) -> list[tuple[Node, NodeState]]:
        """Return the nodes that answer, with the state of their timers."""
        nodes = {each.name: each for each in self._select_nodes(list_host_names(self.nodes))}
        probe = TIMER_PROBE | Probe(paths=(SCRIPT,))
        answers = ask_all(nodes, lambda name: self.services.hosts.survey(nodes[name], probe))
        return [(nodes[name], seen) for name, seen in answers.items() if isinstance(seen, NodeState)]

    def _select_nodes(self, names: Collection[str]) -> list[Node]:
        return [each for each in list_guarded_nodes(self.step.task.request) if each.name in names]

    def _reach_host(self, node: Node) -> ControllerHost:
        return ControllerHost(self.services, node, ControllerPause(self.controller_manager), self.step)


def list_host_names(nodes: ControlNodes) -> dict[str, str]:
    return {name: each.host_name for name, each in nodes.items() if isinstance(each, ControlNode)}


def find_leading_nodes(client: KubeObjectClient, nodes: ControlNodes) -> tuple[list[str], str]:
    """Return the nodes to restart, or why the leader cannot be restarted."""
    holder = get_lease_holder(lease := client.read_object(LEADER_LEASE))
    if lease and not holder and len(nodes) > 1:
        return [], "no controller manager leads at the moment"
    if leading := select_leading_nodes(holder, list_host_names(nodes)):
        return leading, ""
    return [], (
        f"the controller manager {holder} leads, and no node that answers has this host name. If its node is down, "
        "another one leads within 15 s"
    )
