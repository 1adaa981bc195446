"""Add, promote, update and remove members. Each step first finds out what an earlier attempt has done."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial

from activities.cluster.queries import ForwardedApis
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.restore.control_plane_check import BLAME_S, write_canary_lease
from activities.rolling.rolling_cluster import POLL_S, RollingActivities, RollingCluster
from quorate.common.advice import advise
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import CommandFailed, DidNotConverge, Failed, Missing, NotForwarded, Refusal
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import MemberChange
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import SETTLED_S, find_new_member
from quorate.kubernetes.kubeadm import set_etcd_arguments, set_etcd_image, set_etcd_servers
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.join.kubeadm_join import (
    CONFIG_QUERY,
    JoinSettings,
    KubeadmJoin,
    build_node_deletion,
    find_joined_member,
    format_join_config,
)
from quorate.node.process_setup import build_process_setup, build_setup_query, parse_setup_answers
from quorate.node.speed_test import build_disk_test, build_network_test, parse_disk_test, parse_network_test
from quorate.node.supervision.log_errors import (
    build_error_query,
    choose_cause_line,
    find_exit_reason,
    format_log_line,
)
from quorate.node.supervision.supervised_processes import SupervisedProcess, build_process_probe
from quorate.ports import ApiServerClient, EtcdClient
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command
from quorate.rolling.api_servers import get_host
from quorate.rolling.membership_context import DIFFERS_GATE, NodeSetup, compare_nodes
from quorate.rolling.membership_gates import DISK_RULE
from quorate.rolling.preflight import judge_sync

DISK_TEST_S = 10.0
REPEAT_COMMENT = (
    f"then repeat your command; if a slow disk is acceptable, add --override-gate {DISK_RULE.id} --reason TEXT"
)


@dataclass(frozen=True)
class MembershipActivities(RollingActivities):
    @define_step("members.measure_disk")
    def measure_disk(self, step: ClusterStep) -> Facts:
        """Refuse a node whose disk would cost elections."""
        cluster = self.rolling.open_cluster(step)
        node_plan, joiner = cluster.task.get_node_plan(), cluster.task.detail.joiner
        program = joiner.binary if joiner and joiner.binary.startswith("/") else ""
        printed = cluster.read_output(
            node_plan.member, build_disk_test(node_plan.wal_dir or node_plan.data_dir, DISK_TEST_S, program)
        )
        figure, override = (
            judge_sync(node_plan.member, parse_disk_test(printed)),
            f"--override-gate {DISK_RULE.id} leaves out this step",
        )
        if figure.p99_s is None:
            raise CommandFailed(f"its disk could not be measured: {printed.strip()[-200:]}; {override}")
        if evidence := DISK_RULE.check(figure):
            raise Refusal(
                f"{DISK_RULE.id}: {evidence}; {override}",
                next=advise("preflight", cluster.task.cluster, node_plan.member, comment=REPEAT_COMMENT),
            )
        return {"sync_p99_s": f"{figure.p99_s:.4f}"}

    @define_step("members.add_learner")
    def add_learner(self, step: ClusterStep) -> Facts:
        cluster = self.rolling.open_cluster(step)

        def add() -> str:
            with cluster.leader() as etcd:
                row = find_new_row(cluster, etcd)
                return row.id if row else etcd.add_learner(cluster.task.get_node_plan().peer_urls)

        cluster.settle(0.0)
        member_id = cluster.retry(add)
        cluster.settle(0.0)  # after a linearizable read every member lists it; the new one asks any of them
        return MemberChange(member_id=member_id).encode()

    @define_step("members.promote_learner")
    def promote_learner(self, step: ClusterStep) -> None:
        promote_learner(self.rolling.open_cluster(step))

    @define_step("members.take_back")
    def take_back(self, step: ClusterStep) -> None:
        """Remove the member that this operation has added, if it has."""
        cluster = self.rolling.open_cluster(step)
        with cluster.leader() as etcd:
            row = find_new_row(cluster, etcd)
        if row:
            remove_member(cluster if row.learner else cluster.including(cluster.task.member), row.id)

    @define_step("members.retire")
    def retire(self, step: ClusterStep) -> None:
        """Remove a member once all that stay have served for a while."""
        cluster = self.rolling.open_cluster(step)
        cluster.without(cluster.task.member).settle(SETTLED_S)
        remove_member(cluster, cluster.task.detail.member_id)

    @define_step("members.dial")
    def dial(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        test = build_network_test(cluster.task.detail.urls, connections=3)
        for name in cluster.without(cluster.task.member).node_plans:
            for address, trips in parse_network_test(cluster.read_output(name, test)).items():
                if not trips.open:
                    raise Refusal(f"{name} cannot connect to {address}; the cluster was not told this address")

    @define_step("members.update")
    def update(self, step: ClusterStep) -> None:
        update_member(self.rolling.open_cluster(step), step.task.get_node_plan().peer_urls)

    @define_step("members.update_back")
    def update_back(self, step: ClusterStep) -> None:
        former = step.task.detail.moved
        assert former
        update_member(self.rolling.open_cluster(step), former.peer_urls)


def find_new_row(cluster: RollingCluster, etcd: EtcdClient) -> ListedMember | None:
    return find_new_member(etcd.look().members, cluster.task.get_node_plan().peer_urls, former="")


def promote_learner(cluster: RollingCluster) -> None:
    def promote() -> None:
        with cluster.leader() as etcd:
            if (row := find_new_row(cluster, etcd)) is None:
                raise DidNotConverge("the cluster has no member with the peer URLs of the inventory")
            if row.learner:
                etcd.promote(row.id)

    cluster.retry(promote)
    cluster.including(cluster.task.member).settle(0.0)


def remove_member(cluster: RollingCluster, member_id: str) -> None:
    name = cluster.task.member
    others = cluster.without(name)

    def remove() -> None:
        cluster.hand_over(name)
        with others.leader() as etcd, suppress(Missing):
            if any(row.id == member_id for row in etcd.look().members):
                etcd.remove(member_id)

    cluster.retry(remove)
    others.settle(0.0)


def update_member(cluster: RollingCluster, peer_urls: tuple[str, ...]) -> None:
    former = cluster.before_move()

    def update() -> None:
        former.hand_over(cluster.task.member)
        with former.leader() as etcd:
            etcd.update_peer_urls(cluster.task.detail.member_id, peer_urls)

    cluster.retry(update)


# The steps that only clusters of kubeadm have: a whole node joins, and kubeadm's configuration follows a change.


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


# Prove that a node which has joined is like the present ones, and that its API server serves.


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
