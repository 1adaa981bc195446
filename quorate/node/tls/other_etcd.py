"""Other processes of a node that use the member's certificates; above all a second etcd, such as one for events."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.etcd.members import EtcdTarget
from quorate.inventory.models import Cluster
from quorate.node.facts.file_users import FileUser
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import ETCD_PROGRAM, ETCD_TOOLS
from quorate.node.supervision.supervised_processes import get_process
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Node

LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})
ETCDCTL_PREFIX = "ETCDCTL_"


@dataclass(frozen=True, slots=True)
class OtherEtcd:
    """A member of another cluster, which a unit runs on the node of one of ours."""

    node: str
    unit: str
    client_url: str
    peer_url: str
    peer_cert: str = ""  # the certificate with which it connects to its peers
    cluster_id: str = ""  # "" until it was asked

    @property
    def process(self) -> SystemdUnit:
        return SystemdUnit(ETCD_PROGRAM, self.unit, tuple(filter(None, (urlsplit(self.client_url).port,))))

    def build_target(self, member: EtcdTarget, node: Node) -> EtcdTarget:
        """Reach it as the member beside it is reached; at a loopback address, through its node."""
        is_local = urlsplit(self.client_url).hostname in LOOPBACK_HOSTS
        through = node if is_local else member.through
        return replace(member, name=f"{self.unit} on {self.node}", url=self.client_url, through=through)


def build_other_etcd(node: str, unit: UnitState, peer_cert: str) -> OtherEtcd:
    client, peer = (
        unit.flags.get(name, "").partition(",")[0].strip()
        for name in ("advertise-client-urls", "initial-advertise-peer-urls")
    )
    return OtherEtcd(node, unit.unit, client, peer, peer_cert)


def list_other_users(settings: Cluster, node: NodeState, users: Iterable[FileUser]) -> tuple[FileUser, ...]:
    """Leave out the member, its API server, and etcdctl, which reads its files anew at each run."""
    own = [get_process(each) for each in (settings.etcd.process, *settings.api_processes)]
    return tuple(
        user
        for user in users
        if not any(is_process_of(user, process.seen(node)) for process in own)
        if user.program not in ETCD_TOOLS and not all(use.setting.startswith(ETCDCTL_PREFIX) for use in user.uses)
    )


def is_process_of(user: FileUser, state: UnitState) -> bool:
    """Return whether a process of the operating system belongs to the supervised process with this state."""
    return get_process(state.unit).includes(user, state)
