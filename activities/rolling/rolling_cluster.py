"""The members of a cluster during rolling work: one is blocked or restarted while the others serve."""

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property

from activities.attempt import AttemptThreads
from activities.cluster.queries import Tunnels, read_metrics
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, StepContext
from quorate.common.converge import ActsDone, Decide, require_success
from quorate.common.errors import CommandFailed, DidNotConverge, Failed, NoAnswer, QuorateError, Unreachable
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.latencies import NO_FSYNCS, DiskStats
from quorate.etcd.members import EtcdStatus, HashKV
from quorate.etcd.membership import MemberReading, choose_successor, find_unrest, get_statuses, order_leader_last
from quorate.etcd.routine_keys import build_canary_key
from quorate.node.facts.probe import NodeState, Probe, merge_probes
from quorate.node.supervision.supervised_processes import list_units_left_stopped
from quorate.node.tls.leaf_files import OtherEtcd
from quorate.ports import DiskStatsReader, EtcdClient, RemoteNode
from quorate.remote.command import Command

POLL_S = 1.0
REPAIR_S = 10.0  # between two looks at the node of a silent member
BACK_S = 180.0  # for a member to serve again and to catch up


@dataclass(frozen=True)
class RollingServices:
    """What rolling work needs beside the usual services."""

    services: Services
    disks: DiskStatsReader
    tunnels: Tunnels

    def open_cluster(self, step: ClusterStep) -> RollingCluster:
        """Write the step into the claims, and learn there whether another operation has adopted this one."""
        cluster = RollingCluster(**vars(step), rolling=self)
        for name in cluster.node_plans:
            cluster.repair_reboot(name)
        return cluster


@dataclass(frozen=True)
class RollingActivities:
    """The base of the classes whose steps work on one member after another."""

    rolling: RollingServices

    @property
    def services(self) -> Services:
        return self.rolling.services


@dataclass(frozen=True)
class RollingCluster(StepContext[ClusterStepInput]):
    """The members that serve, during one attempt at a step."""

    rolling: RollingServices
    before: dict[str, MemberReading] = field(default_factory=dict)

    @property
    def services(self) -> Services:
        return self.rolling.services

    @cached_property
    def node_plans(self) -> dict[str, NodePlan]:
        return {
            node_plan.member: node_plan for node_plan in self.task.shares if node_plan.member in self.task.members
        }

    def without(self, name: str) -> RollingCluster:
        """Return the other members."""
        others = tuple(each for each in self.task.members if each != name)
        return replace(self, task=replace(self.task, members=others), before={})

    def including(self, name: str) -> RollingCluster:
        return replace(self, task=replace(self.task, members=(*self.without(name).task.members, name)), before={})

    def before_move(self) -> RollingCluster:
        """Return the members at the addresses that they have before the step."""
        return replace(self, task=self.task.with_former_address(), before={})

    @property
    def done(self) -> tuple[str, ...]:
        """The members whose turn is over."""
        names = self.task.members
        return names[: names.index(self.task.member)] if self.task.member in names else names

    @contextmanager
    def member(self, name: str) -> Iterator[EtcdClient]:
        with self.services.etcds.at(self.node_plans[name].target, self.ticket) as etcd:
            yield etcd

    def claim(self, name: str, look: Probe) -> NodeState:
        """Look at a member's node, and write the present step into its claim: an adoption goes on there."""
        return self.open_node(name, look).look() if self.task.get_node_plan(name).node.host else NodeState()

    def repair_reboot(self, name: str) -> None:
        """Start what ran on a member's node at the survey, if a reboot has left it stopped.

        That happens once after each boot, so a process that a person stops later stays stopped.
        """
        with suppress(Unreachable):  # a node that is lost must not prevent an undo
            boot, node_plan = self.claim(name, Probe()).boot, self.node_plans[name]
            if boot == self.task.boots.get(name, boot):
                return
            processes, database = (node_plan.etcd, *node_plan.control), f"{node_plan.data_dir}/member/snap/db"
            mark = f"{self.get_home(name)}/repaired-{hashlib.sha256(boot.encode()).hexdigest()[:16]}"
            files = Probe(paths=(database, mark), directories=(node_plan.data_dir,) if node_plan.data_dir else ())
            seen = self.claim(name, merge_probes(each.look() for each in processes) | files)
            if database in seen.paths and mark not in seen.paths and not seen.unmounted:
                units = list_units_left_stopped(processes, seen)
                starts = [Command(("systemctl", "start", "--no-block", *units))] if units else []
                self.run_commands(name, *starts, Command(("install", "-D", "-m", "0644", "/dev/null", mark)))

    def get_home(self, name: str = "") -> str:
        """Return the operation's directory on a node."""
        return self.task.get_claim(self.task.get_node_plan(name)).home

    def open_node(self, name: str, look: Probe) -> RemoteNode:
        node_plan = self.task.get_node_plan(name)
        return self.services.hosts.at(node_plan.node, self.task.get_claim(node_plan).look() | look, self.ticket)

    def converge(self, name: str, look: Probe, decide: Decide[NodeState, Command]) -> NodeState:
        return self.converge_host(self.open_node(name, look), decide, self.task.patience_s).seen

    def run_commands(self, name: str, *commands: Command) -> None:
        """Run commands that change a node and may be repeated; CommandFailed unless all succeed."""
        if commands:
            require_commands_ran(name, self.try_commands(name, *commands))

    def try_commands(self, name: str, *commands: Command) -> ActsDone[NodeState]:
        node = self.open_node(name, Probe())
        node.look()
        return node.do(commands, self.tick)

    def read_output(self, name: str, command: Command) -> str:
        """Return what a command prints. The audit trail has the command, and not its output."""
        patient = replace(command, silence_s=self.task.patience_s)
        printed = self.services.hosts.read_output(self.task.get_node_plan(name).node, patient, self.ticket)
        return printed.decode(errors="replace")

    @contextmanager
    def leader(self) -> Iterator[EtcdClient]:
        """Connect to the leader, or else to any member that answers."""
        if not (seen := self.statuses()):
            raise Unreachable("no member answers")
        with self.member(find_leader(seen)) as etcd:
            yield etcd

    def retry[T](self, ask: Callable[[], T]) -> T:
        """Repeat a request within the step's time: etcd refuses most changes for some seconds after another one."""
        try:
            return self.start_deadline(self.task.patience_s).retry(ask, POLL_S, lambda error: error.retryable)
        except QuorateError as error:
            if not error.retryable:
                raise
            raise DidNotConverge(f"after {self.task.patience_s:.0f} s: {error}") from error

    def look(self) -> dict[str, MemberReading]:
        """Ask all members at the same time."""
        with AttemptThreads(len(self.node_plans) or 1) as pool:
            return dict(zip(self.node_plans, pool.map(self._read, self.node_plans.values()), strict=True))

    def statuses(self) -> dict[str, EtcdStatus]:
        return get_statuses(self.look())

    def settle(self, quiet_s: float, within_s: float = BACK_S) -> dict[str, MemberReading]:
        """Wait until every member has served for so long without a pause.

        Time in which one of them is still defragmented, by a call that was cut off, does not count.
        """
        deadline, repair, since = self.start_deadline(within_s), self.start_deadline(REPAIR_S), None
        while True:
            now = self.look()
            unrest, at = find_unrest(now, self.before), self.clock.monotonic()
            self.before.update(now)
            since = None if unrest else since or at
            if since is not None and at - since >= quiet_s:
                return now
            if any(each.defragmenting for each in now.values()):
                deadline = self.start_deadline(within_s)
            if deadline.is_over:
                raise DidNotConverge(
                    f"{unrest or 'the members serve only now and then'}; no other member was touched"
                )
            if repair.is_over:
                repair = self.start_deadline(REPAIR_S)
                for name in now.keys() - get_statuses(now).keys():
                    self.repair_reboot(name)
            deadline.pause(unrest or "all members serve", POLL_S)

    def hand_over(self, name: str) -> None:
        """Move the leadership away from a member, if it leads at this moment and there is another voter."""
        seen = self.statuses()
        successor = choose_successor(seen, name, self.done)
        if name in seen and seen[name].leads and successor:
            with self.member(name) as etcd:
                etcd.move_leader(seen[successor].member_id)

    def hash(self, seen: dict[str, EtcdStatus]) -> dict[str, HashKV]:
        """Hash at a common revision, one member after another, because each blocks its writes."""
        revision, hashes = min(each.revision for each in seen.values()), {}
        for name in order_leader_last(seen):
            self.tick(f"comparing {name}")
            with self.member(name) as etcd:
                hashes[name] = etcd.hash_kv(revision)
        return hashes

    def write(self) -> None:
        """Write and read a key through every member."""
        key = build_canary_key(self.task.operation)
        for name in self.node_plans:
            with self.member(name) as etcd:
                etcd.put(key, name.encode())
                if etcd.get(key) != name.encode():
                    raise Failed(f"a read through {name} did not return the value written through it")
                etcd.delete(key)

    def _read(self, node_plan: NodePlan) -> MemberReading:
        disk = self._read_disk(node_plan)
        try:
            with self.services.etcds.at(node_plan.target, self.ticket) as etcd:
                status = etcd.look()
                unread = find_read_error(etcd)
        except QuorateError as error:
            return MemberReading(NoAnswer(str(error), error.kind), defragmenting=disk.defragmenting)
        return MemberReading(status, unread, disk.defragmenting, disk.quota_bytes or status.quota_bytes)

    def _read_disk(self, node_plan: NodePlan) -> DiskStats:
        """Read the metrics; a member may not serve them."""
        try:
            return read_metrics(self.rolling.tunnels, node_plan.target, self.rolling.disks.read)
        except QuorateError:
            return NO_FSYNCS


def require_commands_ran(name: str, done: ActsDone[NodeState]) -> None:
    if (last := require_success(done).ran[-1]).exit is None:
        raise CommandFailed(f"{name}: `{last.act}` did not run, because a file or the claim is missing")


def find_read_error(etcd: EtcdClient) -> str:
    """Say why a linearizable read fails; "" if it succeeds."""
    try:
        etcd.linearizable_revision()
    except (Unreachable, Failed) as error:
        return str(error)
    return ""


def find_leader(seen: dict[str, EtcdStatus]) -> str:
    """Return the leader, or else any member that answers."""
    return max(seen, key=lambda name: (seen[name].leads, name))


# See a second etcd on the members' nodes as a cluster of its own, so that it is restarted with the same care.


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
