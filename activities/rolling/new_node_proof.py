"""Prove that a node which has joined is like the present ones, and that its API server serves."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from activities.cluster.tunnels import ForwardedApis
from activities.engine.step_context import ClusterStep, define_step
from activities.restore.control_plane_check import BLAME_S, write_canary_lease
from activities.rolling.rolling_cluster import POLL_S, RollingActivities, RollingCluster
from quorate.converge import RemainingActs, Wait
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import DidNotConverge, Failed, NotForwarded, Refusal
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.process_setup import build_process_setup, build_setup_query, parse_setup_answers
from quorate.node.supervision.log_errors import build_error_query, choose_cause_line, format_log_line
from quorate.node.supervision.supervised_processes import SupervisedProcess, build_process_probe
from quorate.ports import ApiServerClient
from quorate.remote.command import Command
from quorate.rolling.api_servers import get_host
from quorate.rolling.node_comparison import DIFFERS_GATE, NodeSetup, compare_nodes


@dataclass(frozen=True)
class NewNodeActivities(RollingActivities):
    apis: ForwardedApis

    @define_step("members.prove")
    def prove(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        node_plan = cluster.task.get_node_plan()
        require_same_setup(cluster)
        for process in node_plan.control:
            with quote_log(cluster, process):
                if process.role == API_SERVER_PROGRAM:
                    self._await_serving(cluster, process.ports[0])
                cluster.converge(node_plan.member, process.look(), partial(wait_until_up, process))

    def _await_serving(self, cluster: RollingCluster, port: int) -> None:
        """Wait until the node's own API server decrypts every Secret, is ready, and takes a write."""
        url, blame = choose_api_url(cluster.task, port), cluster.start_deadline(BLAME_S)
        audit = self.services.open_audit(cluster.ticket, cluster.task.member)

        def ask() -> None:
            with self._connect(cluster.task, url, port) as api:
                if reason := api.unreadable_secrets():
                    # A server that has just started may still wait for its KMS plugin.
                    kind = Refusal if blame.is_over else Failed
                    raise kind(f"its API server cannot read every Secret: {reason}")
                api.ready()
                write_canary_lease(api, audit)

        cluster.retry(ask)

    @contextmanager
    def _connect(self, task: ClusterStepInput, url: str, port: int) -> Iterator[ApiServerClient]:
        """Connect to the server on the new node, also if the URL is that of a load balancer."""
        node_plan = task.get_node_plan()
        host = get_host(url) if get_host(url) in list_hosts(node_plan) else get_host(node_plan.peer_urls[0])
        with ExitStack() as stack:
            try:
                dial = stack.enter_context(self.apis.tunnels.tunnel(node_plan.node, host, port))
            except NotForwarded:
                dial = format_host_port(host, port)
            yield self.apis.apis.at(task.kubeconfig, url, dial)


def require_same_setup(cluster: RollingCluster) -> None:
    """Refusal if the node runs with a difference that no person has accepted with the plan."""
    task = cluster.task
    new, present = read_setup(cluster, task.member), [read_setup(cluster, name) for name in task.members]
    if found := [each.text for each in compare_nodes(new, present) if not each.is_among(task.detail.accepted)]:
        raise Refusal(f"{DIFFERS_GATE}: {'; '.join(found)}")


def read_setup(cluster: RollingCluster, name: str) -> NodeSetup:
    node_plan, look = cluster.task.get_node_plan(name), Probe(spaces=("/",))  # flags are read together with spaces
    processes = (node_plan.etcd, *node_plan.control)
    for each in processes:
        look |= build_process_probe(each.unit)
    seen = cluster.claim(name, look)
    units = {each.role: seen.units.get(each.unit, UnitState(each.unit)) for each in processes}
    answers = parse_setup_answers(cluster.read_output(name, build_setup_query(units)))
    return NodeSetup(
        name, list_hosts(node_plan), {role: build_process_setup(role, unit, answers) for role, unit in units.items()}
    )


def wait_until_up(process: SupervisedProcess, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
    return () if process.up(seen) else Wait(f"{process.unit} is {process.seen(seen).state}", POLL_S)


@contextmanager
def quote_log(cluster: RollingCluster, process: SupervisedProcess) -> Iterator[None]:
    try:
        yield
    except DidNotConverge as error:
        line = format_log_line(
            choose_cause_line(cluster.read_output(cluster.task.member, build_error_query(process)))
        )
        raise DidNotConverge(f"{process.role} does not serve {error}; its log says: {line or 'nothing'}") from error


def list_hosts(node_plan: NodePlan) -> tuple[str, ...]:
    return (node_plan.node.host, *map(get_host, (*node_plan.peer_urls, node_plan.target.url)))


def choose_api_url(task: ClusterStepInput, port: int) -> str:
    """Choose a URL that the server's certificate is valid for: its own, or else that of a load balancer."""
    node_plan, members = task.get_node_plan(), {host for each in task.shares for host in list_hosts(each)}
    own = (url for url in task.api_urls if get_host(url) in list_hosts(node_plan))
    shared = (url for url in task.api_urls if get_host(url) not in members)
    return next(own, "") or next(shared, f"https://{format_host_port(get_host(node_plan.peer_urls[0]), port)}")


def format_host_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
