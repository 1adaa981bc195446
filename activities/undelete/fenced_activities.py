"""The steps of an exact undelete behind an admission fence, and the restart of the controller manager."""

from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from activities.cluster.queries import ask_all, try_asking
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.admission_fence import AdmissionFence, find_fence_revision, remove_fence_records
from activities.undelete.control_plane import (
    LEADER_LEASE,
    NODE_S,
    ControllerHost,
    ControlNodes,
    free_leader_lease,
    list_guarded_nodes,
)
from activities.undelete.exact_activities import IN_USE, ExactActivities
from activities.undelete.former_records import FormerRecords
from activities.undelete.live_objects import LiveObjects
from quorate.common.converge import Heartbeat
from quorate.common.errors import Failed, Refusal, Unreachable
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
from quorate.undelete.exact_way import build_fence_scope, choose_watch_s, get_lease_holder, select_leading_nodes
from quorate.undelete.runbook import UndeleteStepInput, encode_undeleted_objects

# Restart the controller manager that leads, so that its garbage collector forgets the deleted owners.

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


# The steps, and the connections of one attempt.

RENEWAL_S = 30.0


@dataclass
class FencedWork:
    """One attempt of a step, with its connections."""

    fence: AdmissionFence
    restart: ControllerRestart | None  # None if nothing was an owner
    past: FormerRecords
    servers: list[LiveObjects]  # those that answer
    tick: Heartbeat
    renewed_at: float = field(init=False)

    def __post_init__(self) -> None:
        self.renewed_at = self.fence.audit.clock.monotonic()

    def report_progress(self, text: str) -> None:
        self.tick(text)
        if self.fence.audit.clock.monotonic() - self.renewed_at > RENEWAL_S:
            self.renew_lease_and_timer()

    def renew_lease_and_timer(self) -> None:
        """Renew the lease before the timer, so that the timer is always due first. The leader may be another one."""
        self.renewed_at = self.fence.audit.clock.monotonic()
        self.fence.renew_lease()
        if self.restart:
            self.restart.arm_timers(self.servers[0].client)


@dataclass(frozen=True)
class FencedActivities:
    exact: ExactActivities

    @property
    def services(self) -> Services:
        return self.exact.services

    @define_step("fence.put-up")
    def put_up_fence(self, step: StepContext[UndeleteStepInput]) -> None:
        with self._open_work(step) as work:
            self._require_fence(step.task, work)

    @define_step("fence.write")
    def write_records(self, step: StepContext[UndeleteStepInput]) -> Facts:
        """Put the fence up again, because it may have ended while the daemon was down."""
        with self._open_work(step) as work:
            self._require_fence(step.task, work)
            work.renew_lease_and_timer()
            renewing = replace(step, tick=work.report_progress)
            write = self.exact.prepare_write(renewing, work.past, work.servers[0], work.fence.audit)
            done = write.write_objects(work.servers, is_repeated=step.ticket.attempt > 1, is_fenced=True)
            for left_s in range(choose_watch_s(step.task.undeletion), 0, -1):
                work.report_progress(f"the objects are written; {left_s} s are left for operators to see them")
                step.clock.sleep(1)
            work.renew_lease_and_timer()
        return encode_undeleted_objects(done)

    @define_step("fence.remove")
    def remove_records(self, step: StepContext[UndeleteStepInput]) -> None:
        """Remove the records, unless the fence has ended since their write. No API server has to be ready."""
        with self.exact.sources.open_for_writing(step) as past:
            write = self.exact.prepare_removal(step, past)
            first_revision = write.find_first_revision()
            if not first_revision or 0 < find_fence_revision(past.etcd) < first_revision:
                self.exact.remove_written(step.task, write)
                if restart := self._build_restart(step):
                    restart.disarm_timers()
                return
            self.exact.remove_unreadable(step.task, write)
        self.restart_controllers(step)
        self.lift_fence(step)
        raise Failed(IN_USE)

    @define_step("fence.restart")
    def restart_controllers(self, step: StepContext[UndeleteStepInput]) -> None:
        """If the daemon was down for long, the timer has restarted the process, and nothing is left to do."""
        if restart := self._build_restart(step):
            with self.exact.clusters.open_cluster(step.task.cluster, step.task.request.settings) as live:
                restart.restart_armed(live.client, partial(self.exact.planes.require_spare_member, step.task.request))

    @define_step("fence.lift")
    def lift_fence(self, step: StepContext[UndeleteStepInput]) -> None:
        """Lift it in etcd, so that an API server that is restarting delays nothing."""
        with self.exact.sources.open_for_writing(step) as past:
            remove_fence_records(past.etcd)

    def _require_fence(self, task: UndeleteStepInput, work: FencedWork) -> None:
        objects = self.exact.read_approved_records(task, work.past).objects
        work.fence.put_up(build_fence_scope(task.undeletion, objects))
        for server in work.servers:
            work.fence.require_enforcement(server, work.tick)

    def _build_restart(self, step: StepContext[UndeleteStepInput]) -> ControllerRestart | None:
        if not step.task.undeletion.restarts_controllers:
            return None
        nodes = self.exact.read_nodes(step.task.request, keeps_silence=step.ticket.attempt == 1)
        return ControllerRestart(self.services, step, nodes)

    @contextmanager
    def _open_work(self, step: StepContext[UndeleteStepInput]) -> Iterator[FencedWork]:
        task = step.task
        exact, settings = self.exact, task.request.settings
        with exact.sources.open_for_writing(step) as past, ExitStack() as stack:
            exact.read_approved_records(task, past)  # this may take long, so no fence waits for it
            servers = list[LiveObjects]()
            for url in task.api_urls:
                with suppress(Unreachable):
                    servers.append(stack.enter_context(exact.clusters.open_cluster(task.cluster, settings, url)))
            servers = servers or [stack.enter_context(exact.clusters.open_cluster(task.cluster, settings))]
            audit = self.services.open_audit(step.ticket, servers[0].url)
            fence = AdmissionFence(task.operation, servers[0].client, past.etcd, audit)
            yield FencedWork(fence, self._build_restart(step), past, servers, step.tick)
