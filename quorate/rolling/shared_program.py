"""Decide what a new etcd program means for the other processes that run it.

A second etcd, such as one for events, changes its version with the members if it has the same nodes and versions.
Any other process would change its version unnoticed, whenever it starts next.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.etcd.members import EtcdStatus
from quorate.node.facts.probe import UnitState
from quorate.node.tls.other_etcd import OtherEtcd
from quorate.rolling.shared_files import OtherStatuses, explain_restart_obstacle


@dataclass(frozen=True, slots=True)
class ProgramUser:
    """A process beside a member that runs the member's program."""

    node: str
    title: str
    program: str
    etcd: OtherEtcd | None = None  # if it is a member of another cluster, and its unit starts the same path
    unit: UnitState | None = None


@dataclass(frozen=True, slots=True)
class SharedProgram:
    """The other users of the program, the status of each that is an etcd, and the members' versions by node."""

    users: tuple[ProgramUser, ...] = ()
    statuses: OtherStatuses = field(default_factory=dict)
    versions: Mapping[str, str] = field(default_factory=dict)

    def list_restarted(self, target: str) -> Iterator[tuple[OtherEtcd, UnitState, EtcdStatus]]:
        """List the other etcd processes that can change their version with the members."""
        for user in self.users:
            if user.etcd and user.unit and not self._explain_obstacle(user, target):
                status = self.statuses[user.etcd]
                assert isinstance(status, EtcdStatus), "no answer is an obstacle"
                yield replace(user.etcd, cluster_id=status.cluster_id), user.unit, status

    def list_left_running(self, target: str, nodes: Collection[str]) -> Iterator[tuple[ProgramUser, str]]:
        """List the processes on these nodes that are not restarted, each with the reason."""
        return (
            (user, reason)
            for user in self.users
            if user.node in nodes and (reason := self._explain_obstacle(user, target))
        )

    def _explain_obstacle(self, user: ProgramUser, target: str) -> str:
        if user.etcd is None:
            return "Quorate does not restart it"
        own = self.statuses.get(user.etcd)
        if (reason := explain_restart_obstacle(user.etcd, self.statuses)) or not isinstance(own, EtcdStatus):
            return reason
        cluster = {
            other.node: each.version
            for other, each in self.statuses.items()
            if isinstance(each, EtcdStatus) and each.cluster_id == own.cluster_id
        }
        # On fewer nodes it would pass its point of no return before the members do.
        if missing := sorted(self.versions.keys() - cluster.keys()):
            return f"its cluster has no member on {', '.join(missing)}"
        foreign = sorted(set(cluster.values()) - {target, *self.versions.values()})
        return f"its cluster has another version, {', '.join(foreign)}" if foreign else ""
