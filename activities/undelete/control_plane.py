"""Read the encryption keys of a control plane, and stop and start its controller managers."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from activities.attempt import AttemptThreads
from activities.cluster.queries import ask_all, read_node_text, read_secret, try_asking
from activities.engine.audited import AuditWriter
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from quorate.backup.bundle import collect_program_flags
from quorate.common.converge import Heartbeat, require_success
from quorate.common.errors import AlreadyThere, Failed, NoAnswer, Refusal, Unreachable
from quorate.engine.operation import OperationRequest
from quorate.engine.recovery_option import RecoveryOption
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.inventory.machines import ApiServer, Member
from quorate.kubernetes.encryption import ENCRYPTION_FLAG, EncryptionConfig, parse_encryption_config
from quorate.node.controllers import (
    CONTROLLER_MANAGER,
    PAUSE_S,
    PAUSE_SETTING,
    SCRIPT,
    SERVER_TURN_S,
    ControllerHold,
    ControllerPause,
    find_controller_manager,
)
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.distributions.server_settings import ARGUMENTS_SOURCE
from quorate.node.distributions.server_state import read_server_state
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.ports import EtcdClients, KubeObjectClient
from quorate.remote.command import Command, Node, build_node
from quorate.undelete.exact_gates import ADMIN_BINDING_KEY, SUPER_ADMIN_FILE, ControlNode, offer_admin_binding
from quorate.undelete.fence_choice import get_lease_holder, restart_costs_quorum
from quorate.undelete.obstacles import Right
from quorate.undelete.record_keys import DecryptRecord, RecordKeys
from quorate.undelete.runbook import UndeleteStepInput

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
LEADER_LEASE, CANARY = f"{LEASES}/{CONTROLLER_MANAGER}", "quorate-undelete"
LEASE_RIGHTS = tuple(
    Right(verb, "coordination.k8s.io", "leases", "kube-system") for verb in ("get", "create", "update")
)
NODE_S = 240.0
COLLECTOR_S, COLLECTOR_POLL_S = 120.0, 0.25
ControlNodes = Mapping[str, ControlNode | NoAnswer]


@dataclass(frozen=True, slots=True)
class ControllerHost:
    """The controller manager of one node, in one attempt of a step."""

    services: Services
    node: Node
    pause: ControllerPause
    step: StepContext[UndeleteStepInput]

    def run_commands(self, *commands: Command) -> None:
        host = self.services.hosts.at(self.node, Probe(), self.step.ticket)
        host.look()
        require_success(host.do(commands, self.step.tick))

    def stop_process(self, start_after_s: int) -> None:
        """Stop the process, and see that it has ended. A timer starts it again if Quorate does not."""
        self.run_commands(self.pause.build_timer_command(start_after_s))
        host = self.services.hosts.at(self.node, self.pause.look(), self.step.ticket)
        self.step.converge_host(host, self.pause.pause, NODE_S)

    def start_process(self) -> None:
        host = self.services.hosts.at(self.node, self.pause.look(), self.step.ticket)
        self.step.converge_host(host, self.pause.resume, NODE_S)


@dataclass(frozen=True, slots=True)
class ControlPlanes:
    services: Services
    decrypt: DecryptRecord
    etcds: EtcdClients  # for reading, which needs no ticket

    def survey_nodes(self, request: OperationRequest) -> ControlNodes:
        machines: tuple[Member | ApiServer, ...] = (*request.settings.members, *request.settings.api_servers)
        nodes = {each.name: build_node(request.cluster, request.settings, each) for each in machines}
        return ask_all(nodes, lambda name: self._survey_node(request, nodes[name]))

    def collect_keys(self, nodes: ControlNodes) -> RecordKeys:
        return RecordKeys(
            {name: each.encryption for name, each in nodes.items() if isinstance(each, ControlNode)}, self.decrypt
        )

    def pause_controllers(self, step: StepContext[UndeleteStepInput], nodes: ControlNodes) -> None:
        """Start each node's timer, and stop its controller manager. The timers of K3s end one after another."""
        request, members = step.task.request, step.task.request.settings.members

        def pause_node(node: Node, process: SupervisedProcess) -> None:
            if not isinstance(surveyed := nodes[node.name], ControlNode):
                raise Failed(surveyed.reason)
            pause, after_s = ControllerPause(process, surveyed.config_file), PAUSE_S
            if process.runs_control_plane:
                after_s += SERVER_TURN_S * (len(members) + [each.name for each in members].index(node.name))
                for other in (each.name for each in members if each.name != node.name):
                    self._require_quorum(step, other)
            ControllerHost(self.services, node, pause, step).stop_process(after_s)

        run_on_nodes(request, list_guarded_nodes(request), pause_node)

    def resume_controllers(self, step: StepContext[UndeleteStepInput]) -> None:
        request = step.task.request

        def resume_node(node: Node, process: SupervisedProcess) -> None:
            ControllerHost(self.services, node, ControllerPause(process), step).start_process()

        def has_quorum(node: Node) -> bool:
            return not isinstance(try_asking(self._require_quorum, step, node.name), NoAnswer)

        # A server of K3s that is down comes first, so that the others can restart with a quorum.
        nodes = list_guarded_nodes(request)
        run_on_nodes(request, sorted(nodes, key=has_quorum) if request.settings.distribution else nodes, resume_node)

    def list_serving_members(self, request: OperationRequest) -> list[str]:
        """List the members that answer a linearizable read."""

        def read_revision(member: str) -> int:
            with self.etcds.at(build_member_target(request, member)) as etcd:
                return etcd.linearizable_revision()

        answers = ask_all((each.name for each in request.settings.members), read_revision)
        return [name for name, each in answers.items() if not isinstance(each, NoAnswer)]

    def require_spare_member(self, request: OperationRequest, member: str) -> None:
        """Refuse the restart of a server with etcd if a member has failed, and the others would lose their quorum."""
        if restart_costs_quorum(
            len(request.settings.members), len(set(self.list_serving_members(request)) - {member})
        ):
            raise Failed(f"the restart of {member} would cost the cluster its quorum; run the same command again")

    def offer_admin_binding(self, request: OperationRequest) -> tuple[RecoveryOption, ...]:
        """Offer the way out if kubeadm's role binding for administrators is missing. Only etcd can tell that."""
        for member in self.list_serving_members(request)[:1]:
            with suppress(Failed, Unreachable), self.etcds.at(build_member_target(request, member)) as etcd:
                if not etcd.read_records([ADMIN_BINDING_KEY]):
                    return offer_admin_binding(request.settings, self.survey_nodes(request))
        return ()

    def _require_quorum(self, step: StepContext[UndeleteStepInput], member: str) -> None:
        with self.services.etcds.at(build_member_target(step.task.request, member), step.ticket) as etcd:
            etcd.linearizable_revision()

    def _survey_node(self, request: OperationRequest, node: Node) -> ControlNode:
        settings, process, probe = (
            request.settings,
            find_controller_manager(request.settings),
            Probe(running=True, paths=(SUPER_ADMIN_FILE,)),
        )
        if process:
            probe |= ControllerPause(process).look() | ControllerHold(process).build_probe()
        seen = self.services.hosts.survey(node, probe)
        read_keys = partial(read_secret, self.services.hosts, node)
        found = ControlNode(obstacle=find_pause_obstacle(process, seen) if process else "")
        path = collect_program_flags(seen, "").get(API_SERVER_PROGRAM, {}).get(ENCRYPTION_FLAG, "")
        command = Command(("cat", "--", path)) if path else None
        if settings.has_server_token:
            server = read_server_state(read_keys, settings.etcd.process, settings.distribution or "").settings
            is_argument = server.get_setting(PAUSE_SETTING).source == ARGUMENTS_SOURCE
            is_fixed = is_argument and not server.is_enabled(PAUSE_SETTING)
            obstacles = (found.obstacle, *server.problems, f"its unit sets {PAUSE_SETTING}" * is_fixed)
            found = ControlNode(config_file=server.config_file, obstacle=", ".join(filter(None, obstacles)))
            path = (
                server.get_api_server_flag(ENCRYPTION_FLAG)
                or f"{server.server_dir}/{BOOTSTRAP_FILES['EncryptionConfig']}"
            )
            command = Command(("sh", "-c", '[ ! -e "$1" ] || cat -- "$1"', "read", path))
        encryption = parse_encryption_config(text) if command and (text := read_keys(command)) else EncryptionConfig()
        if encryption is None:
            raise Failed(f"{node.name}: {path} is no valid encryption configuration")
        host_name = read_node_text(self.services.hosts, node, Command(("uname", "-n"))).strip()
        return replace(
            found, encryption=encryption, host_name=host_name, has_super_admin=SUPER_ADMIN_FILE in seen.paths
        )


def build_member_target(request: OperationRequest, member: str) -> EtcdTarget:
    return build_etcd_target(request.settings, request.settings.member(member, request.cluster))


def find_pause_obstacle(process: SupervisedProcess, seen: NodeState) -> str:
    if seen.holder:
        return f"the operation {seen.holder} has claimed it"
    if process.seen(seen).load == "not-found":
        return f"it has no {process.name}"
    is_frozen = SCRIPT not in seen.paths and (process.frozen(seen) or ControllerHold(process).is_in_place(seen))
    return "its controllers wait for `quorate thaw`" if is_frozen else ""


def list_guarded_nodes(request: OperationRequest) -> list[Node]:
    """Put the guard against older attempts into the operation's own directory, so that it leaves no claim."""
    return [
        build_node(f"{request.cluster}/{request.operation}", request.settings, each)
        for each in request.settings.members
    ]


def run_on_nodes(
    request: OperationRequest, nodes: list[Node], work: Callable[[Node, SupervisedProcess], None]
) -> None:
    """Work on all nodes at once, but on one server of K3s after another. Raise the first error at the end."""
    process = find_controller_manager(request.settings)
    assert process, "the plan has checked it"
    with AttemptThreads(1 if process.runs_control_plane else len(nodes), "controllers") as pool:
        results = [pool.submit(work, node, process) for node in nodes]
    for each in results:
        each.result()


def free_leader_lease(client: KubeObjectClient, audit: AuditWriter, only_holder: str = "") -> None:
    """Let the next controller manager lead at once. It would wait 15 s for the stopped one."""
    if (
        (lease := client.read_object(LEADER_LEASE))
        and (holder := get_lease_holder(lease))
        and only_holder in {"", holder}
    ):
        freed = lease | {"spec": lease["spec"] | {"holderIdentity": ""}}
        audit.record_call(("free", f"lease/{CONTROLLER_MANAGER}"), lambda: client.replace_object(LEADER_LEASE, freed))


def require_no_leader(client: KubeObjectClient) -> None:
    if (lease := client.read_object(LEADER_LEASE)) and (holder := lease["spec"].get("holderIdentity")):
        raise Failed(f"the controller manager {holder} runs, although Quorate has stopped all that it knows")


def wait_for_garbage_collector(client: KubeObjectClient, audit: AuditWriter, tick: Heartbeat) -> str:
    """Create a Lease whose owner does not exist, and wait until it is collected. Return "", or why it was not."""
    kind = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    owner = kind | {"name": f"{CANARY}-owner", "uid": audit.ticket.operation}
    canary = {**kind, "metadata": {"name": CANARY, "ownerReferences": [owner]}}
    try:
        with suppress(AlreadyThere):
            audit.record_call(("create", f"lease/{CANARY}"), lambda: client.create_object(LEASES, canary, "quorate"))
    except Refusal as error:
        return f"the Lease {CANARY} was rejected: {error}"
    is_left = start_deadline(audit.clock, COLLECTOR_S, tick).wait_until(
        lambda: "waiting for the controller manager" if client.read_object(f"{LEASES}/{CANARY}") else "",
        COLLECTOR_POLL_S,
    )
    return f"the garbage collector has not worked for {COLLECTOR_S:.0f} s" if is_left else ""
