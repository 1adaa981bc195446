"""Fence a node that a restore has left out, because it may return with the former data.

Two such nodes could form a quorum of the old cluster. The fence needs evidence: a remaining member does not list the
node, or the node's log names the former cluster.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from activities.cluster.queries import ask_all, read_node_text
from activities.engine.audited import AuditedHosts
from activities.engine.deadlines import ignore_progress
from activities.restore.node_activities import LAST_TURN
from activities.streams.codecs import decompress_any
from quorate.cluster.outside_members import MEMBERSHIP_OPERATIONS, LeftOutMember, drop_returned_members
from quorate.common.converge import Clock, Decide, converge
from quorate.common.errors import QuorateError
from quorate.common.operation_ids import parse_operation_time
from quorate.etcd.database.wal import build_log_owner_command, read_log_position
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.supervised_processes import (
    FreezeNote,
    NodeServices,
    SupervisedProcess,
    format_freeze_note,
)
from quorate.ports import EtcdClients, RemoteNode
from quorate.remote.command import Command, Node, Ticket, build_node
from quorate.restore.node_plans import build_component, build_supervised_process, list_url_ports

PATIENCE_S = 60.0


@dataclass(frozen=True)
class LeftOutNode:
    """One node that was left out, and its cluster in the inventory. `others` were left out too."""

    cluster: str
    settings: Cluster
    member: Member
    left: LeftOutMember
    others: dict[str, LeftOutMember]

    @property
    def node(self) -> Node:
        return build_node(self.cluster, self.settings, self.member)


@dataclass(frozen=True, slots=True)
class FenceExemption:
    """The reason for not fencing a left-out node. A person has to check one that is not `expected`."""

    why: str
    expected: bool = False


@dataclass(frozen=True)
class LeftOutFence:
    """Fences nodes. `recorded` tells whether an operation is recorded here; the effects of others are unknown."""

    hosts: AuditedHosts
    etcds: EtcdClients
    clock: Clock
    recorded: Callable[[str], bool]

    def look(self, out: LeftOutNode) -> NodeState:
        """Look at the node. Unreachable while it is away."""
        return self.hosts.survey(out.node, NodeServices(list_processes(out, NodeState())).look())

    def spared(self, out: LeftOutNode, seen: NodeState) -> FenceExemption | None:
        """Return why the node must not be fenced; None if it still belongs to the former cluster."""
        if seen.holder and is_later(seen.holder, out.left.operation):
            return FenceExemption(f"{seen.holder} has claimed it", expected=True)
        staying = {each.name: each for each in out.settings.members if each.name not in out.others}
        heard = ask_all(staying, lambda name: self._members(out, staying[name]))
        if out.member.name not in drop_returned_members(out.others, out.settings, heard):
            return FenceExemption("it is a member again", expected=True)
        if not any(isinstance(each, EtcdStatus) for each in heard.values()) and not self._holds_former(out):
            return FenceExemption(
                "no member of the restored cluster answers, and it is unknown whether the data on the node is "
                "from before the restore"
            )
        foreign = self._foreign(out)
        return FenceExemption(f"{foreign} has used the node since, and is not on record here") if foreign else None

    def fence(self, out: LeftOutNode, seen: NodeState, ticket: Ticket) -> None:
        """Stop etcd and the control plane, and keep them from starting, also after a reboot."""
        node, units = out.node, NodeServices(list_processes(out, seen))
        if seen.holder and seen.holder != ticket.operation:  # the node went down while an operation had claimed it
            former = NodeClaim(node.lock_dir, node.cluster, seen.holder)
            as_it = replace(ticket, operation=seen.holder, turn=LAST_TURN)
            self._converge(self.hosts.at_on_behalf_of(node, former.look(), ticket, as_it), former.release)
        note = FreezeNote(node.lock_dir, node.cluster, format_freeze_note(ticket.operation, units.units, {}))
        host = self.hosts.at(node, units.look() | note.look(), ticket)
        self._converge(host, lambda now, waited_s: units.fence(now, waited_s) or note.write(now, waited_s))
        claim = NodeClaim(node.lock_dir, node.cluster, ticket.operation)
        self._converge(self.hosts.at(node, claim.look(), ticket), claim.release)

    def _converge(self, host: RemoteNode, decide: Decide[NodeState, Command]) -> None:
        converge(host, decide, PATIENCE_S, self.clock, ignore_progress)

    def _members(self, out: LeftOutNode, member: Member) -> EtcdStatus:
        with self.etcds.at(build_etcd_target(out.settings, member)) as etcd:
            return etcd.look()

    def _holds_former(self, out: LeftOutNode) -> bool:
        """Whether the log on the node has the former cluster's id."""
        etcd = out.settings.etcd
        log = build_log_owner_command(etcd.wal_dir or f"{etcd.data_dir}/member/wal")
        try:
            found = read_log_position(decompress_any(self.hosts.read(out.node, log), f"the log of {out.member.name}"))
        except QuorateError:
            return False
        return bool(found.cluster_id) and found.cluster_id == out.left.cluster_id

    def _foreign(self, out: LeftOutNode) -> str:
        """Return a later operation of another state directory that has changed the node's data, or an empty text."""
        listing = Command(("ls", "-1", f"{out.node.lock_dir}/{out.cluster}"))
        try:
            names = read_node_text(self.hosts, out.node, listing).split()
        except QuorateError:
            return ""
        changes = (
            name for name in names if name.startswith(MEMBERSHIP_OPERATIONS) and is_later(name, out.left.operation)
        )
        return next((name for name in changes if not self.recorded(name)), "")


def list_processes(out: LeftOutNode, seen: NodeState) -> tuple[SupervisedProcess, ...]:
    """List etcd and the control plane as far as the node has them; all of them before the first look."""
    settings, member = out.settings, out.member
    etcd = build_supervised_process(
        "etcd", settings.etcd, list_url_ports(member.client_urls + member.peer_urls), seen, quorum=True
    )
    control = (build_component(settings, each, seen, quorum=True) for each in settings.control_plane)
    every = (etcd, *control)
    return tuple(each for each in every if not seen.machine or each.seen(seen).load != "not-found")


def is_fenced(out: LeftOutNode, seen: NodeState) -> bool:
    """Tell whether all processes are stopped and cannot start, and the restore has released the node."""
    is_released = seen.holder != out.left.operation and seen.void_claim is None
    return is_released and all(each.frozen(seen) for each in list_processes(out, seen))


def is_later(operation: str, than: str) -> bool:
    try:
        return parse_operation_time(operation) > parse_operation_time(than)
    except ValueError:
        return False
