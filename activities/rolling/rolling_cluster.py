"""The members of a cluster during rolling work: one is blocked or restarted while the others serve."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property

from activities.cluster.tunnels import Tunnels, tunnel_to_member
from activities.engine.services import Services
from quorate.converge import Heartbeat
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import DidNotConverge, Failed, NoAnswer, QuorateError, Unreachable
from quorate.etcd.disk_latency import NO_FSYNCS, DiskStats
from quorate.etcd.leadership import choose_successor
from quorate.etcd.members import EtcdStatus, HashKV
from quorate.etcd.membership import order_leader_last
from quorate.etcd.readiness import MemberReading, find_unrest, get_statuses
from quorate.node.probe import NodeState, Probe
from quorate.ports import DiskStatsReader, EtcdClient
from quorate.remote.command import Ticket

POLL_S = 1.0
BACK_S = 180.0  # for a member to serve again and to catch up


@dataclass(frozen=True)
class RollingServices:
    """What rolling work needs beside the usual services."""

    services: Services
    disks: DiskStatsReader
    tunnels: Tunnels


@dataclass
class RollingCluster:
    """The members that have steps of their own, during one attempt at a step."""

    with_: RollingServices
    task: ClusterStepInput
    ticket: Ticket
    tick: Heartbeat
    before: dict[str, MemberReading] = field(default_factory=dict)

    @property
    def services(self) -> Services:
        return self.with_.services

    @cached_property
    def shares(self) -> dict[str, NodePlan]:
        return {share.member: share for share in self.task.shares if share.member in self.task.members}

    @property
    def done(self) -> tuple[str, ...]:
        """The members whose turn is over."""
        names = self.task.members
        return names[: names.index(self.task.member)] if self.task.member else names

    @contextmanager
    def member(self, name: str) -> Iterator[EtcdClient]:
        with self.services.etcds.at(self.shares[name].target, self.ticket) as etcd:
            yield etcd

    def claim(self, name: str, look: Probe) -> NodeState:
        """Look at a member's node, and write the present step into its claim: an adoption goes on there."""
        share = self.shares[name]
        home = self.task.get_claim(share)
        return self.services.hosts.at(share.node, home.look() | look, self.ticket).look()

    def look(self) -> dict[str, MemberReading]:
        """Ask all members at the same time."""
        with ThreadPoolExecutor(len(self.shares)) as pool:
            return dict(zip(self.shares, pool.map(self._read, self.shares.values()), strict=True))

    def statuses(self) -> dict[str, EtcdStatus]:
        return get_statuses(self.look())

    def settle(self, quiet_s: float, within_s: float = BACK_S) -> dict[str, MemberReading]:
        """Wait until every member has served for so long without a pause.

        Time in which one of them is still defragmented, by a call that was cut off, does not count.
        """
        clock = self.services.clock
        until, since = clock.monotonic() + within_s, None
        while True:
            now = self.look()
            unrest, self.before = find_unrest(now, self.before), now
            at = clock.monotonic()
            since = None if unrest else since or at
            if since is not None and at - since >= quiet_s:
                return now
            if any(each.defragmenting for each in now.values()):
                until = at + within_s
            if at >= until:
                raise DidNotConverge(
                    f"{unrest or 'the members serve only now and then'}; no other member was touched"
                )
            self.tick(unrest or "all members serve")
            clock.sleep(POLL_S)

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
        key = f"quorate/canary/{self.task.operation}"
        for name in self.shares:
            with self.member(name) as etcd:
                etcd.put(key, name.encode())
                if etcd.get(key) != name.encode():
                    raise Failed(f"a read through {name} did not return the value written through it")
                etcd.delete(key)

    def _read(self, share: NodePlan) -> MemberReading:
        disk = self._read_disk(share)
        try:
            with self.services.etcds.at(share.target, self.ticket) as etcd:
                status = etcd.look()
                unread = find_read_error(etcd)
        except QuorateError as error:
            return MemberReading(NoAnswer(str(error), error.kind), defragmenting=disk.defragmenting)
        return MemberReading(status, unread, disk.defragmenting, disk.quota_bytes or status.quota_bytes)

    def _read_disk(self, share: NodePlan) -> DiskStats:
        """Read the metrics; a member may not serve them."""
        try:
            if share.target.through is None:
                return self.with_.disks.read(share.target)
            with tunnel_to_member(self.with_.tunnels, share.target.through, share.target) as dialled:
                return self.with_.disks.read(dialled)
        except QuorateError:
            return NO_FSYNCS


def find_read_error(etcd: EtcdClient) -> str:
    """Say why a linearizable read fails; "" if it succeeds."""
    try:
        etcd.linearizable_revision()
    except (Unreachable, Failed) as error:
        return str(error)
    return ""
