"""Sample the revisions of a cluster for the revision clock; change nothing."""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from typing import TypeVar

from activities.cluster.queries import ask_all
from quorate.errors import LoginRefused, NoAnswer, QuorateError
from quorate.etcd.members import EtcdStatus, EtcdTarget, build_etcd_target
from quorate.etcd.revision_clock import build_revision_samples
from quorate.inventory.models import Cluster
from quorate.ports import EtcdClient, EtcdClients, RevisionSamples

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ConnectionCache:
    """One connection for each member. After an error a new one is opened at once, with the present files."""

    etcds: EtcdClients
    kept: dict[tuple[str, EtcdTarget], tuple[EtcdClient, ExitStack]] = field(default_factory=dict)

    def ask(self, cluster: str, member: EtcdTarget, question: Callable[[EtcdClient], T]) -> T:
        if member.through:  # the tunnel would have to be kept too
            with self.etcds.at(member) as etcd:
                return question(etcd)
        key = cluster, member
        if before := self.kept.pop(key, None):
            try:
                return self._ask(key, *before, question)
            except QuorateError:
                pass  # the member may have been restarted
        connection = ExitStack()
        return self._ask(key, connection.enter_context(self.etcds.at(member)), connection, question)

    def close(self, cluster: str) -> None:
        """Close the connections of a cluster whose entry in the inventory has changed."""
        for key in tuple(self.kept):
            if key[0] == cluster and (kept := self.kept.pop(key, None)):
                kept[1].close()

    def _ask(
        self,
        key: tuple[str, EtcdTarget],
        etcd: EtcdClient,
        connection: ExitStack,
        question: Callable[[EtcdClient], T],
    ) -> T:
        """Send the query, and keep the connection if it succeeds."""
        try:
            answer = question(etcd)
        except BaseException:
            connection.close()
            raise
        self.kept[key] = etcd, connection
        return answer


@dataclass(slots=True)
class RevisionSampler:
    etcds: EtcdClients
    ticks: RevisionSamples
    now: Callable[[], float]
    connections: ConnectionCache = field(init=False)

    def __post_init__(self) -> None:
        self.connections = ConnectionCache(self.etcds)

    def tick(self, name: str, cluster: Cluster) -> dict[str, EtcdStatus | NoAnswer]:
        """Query every member at the same time, each with a deadline. The samples are stored when this returns."""
        targets = {member.name: build_etcd_target(cluster, member) for member in cluster.members}
        asked = self.now()
        heard = ask_all(targets, lambda member: self._look(name, targets[member]))
        seen = [each for each in heard.values() if isinstance(each, EtcdStatus)]
        if seen:
            self.ticks.add(name, build_revision_samples(seen, asked, self.now()))
        return heard

    def _look(self, cluster: str, member: EtcdTarget) -> EtcdStatus:
        """Read the status, without a login if possible: every login is a proposal to the whole cluster."""
        try:
            return self.connections.ask(cluster, replace(member, user="", password=""), read_member_state)
        except LoginRefused:
            if not member.user:
                raise
        return self.connections.ask(cluster, member, read_member_state)


def read_member_state(member: EtcdClient) -> EtcdStatus:
    return member.look()
