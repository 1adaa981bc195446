"""Reach members and API servers through their nodes, because their ports may be closed to other machines."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from typing import Protocol
from urllib.parse import urlsplit

from quorate.errors import NotForwarded, QuorateError
from quorate.etcd.disk_latency import DiskStats
from quorate.etcd.members import EtcdTarget
from quorate.ports import ApiServerClient, ApiServerClients, DiskStatsReader, EtcdClient, EtcdClients
from quorate.remote.command import Node


class Tunnels(Protocol):
    def tunnel(self, node: Node, host: str, port: int) -> AbstractContextManager[str]: ...


@contextmanager
def tunnel_to_member(tunnels: Tunnels, node: Node, target: EtcdTarget, host: str = "") -> Iterator[EtcdTarget]:
    """Yield the member's address through the node: the host of its URL, or `host` if it listens elsewhere."""
    url = urlsplit(target.url)
    assert url.hostname, "the inventory has checked it"
    assert url.port
    with tunnels.tunnel(node, host or url.hostname, url.port) as dial:
        yield replace(target, dial=dial)


@contextmanager
def reach_metrics(tunnels: Tunnels, target: EtcdTarget) -> Iterator[EtcdTarget]:
    """Yield the address of a member's metrics. It leads through the node if they are not reached directly."""
    if target.metrics:
        target = EtcdTarget(target.name, target.metrics.url, through=target.metrics.node)
    with tunnel_to_member(tunnels, target.through, target) if target.through else nullcontext(target) as reached:
        yield reached


def read_metrics[T](tunnels: Tunnels, target: EtcdTarget, read: Callable[[EtcdTarget], T]) -> T:
    with reach_metrics(tunnels, target) as reached:
        return read(reached)


def forwarding_refusal(tunnels: Tunnels, node: Node, host: str, port: int) -> str:
    """Return sshd's refusal to forward the port; empty if it forwards, or if the answer is unknown."""
    try:
        with tunnels.tunnel(node, host, port):
            return ""
    except NotForwarded as error:
        return str(error)
    except QuorateError:
        return ""


@contextmanager
def tunnel_or_connect(tunnels: Tunnels, node: Node, target: EtcdTarget) -> Iterator[EtcdTarget]:
    """Yield the member's address through its node, or the direct one if that node's sshd forwards no port."""
    with ExitStack() as stack:
        try:
            reached = stack.enter_context(tunnel_to_member(tunnels, node, target))
        except NotForwarded:
            if node.ssh.forward:  # the inventory says that there is no direct connection
                raise
            reached = target
        yield reached


@dataclass(frozen=True, slots=True)
class ForwardedEtcds:
    etcds: EtcdClients
    tunnels: Tunnels

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        """Open a client. A target with another address already has a tunnel."""
        if target.through is None or target.dial:
            with self.etcds.at(target) as etcd:
                yield etcd
            return
        with tunnel_to_member(self.tunnels, target.through, target) as dialled, self.etcds.at(dialled) as etcd:
            yield etcd


@dataclass(frozen=True, slots=True)
class ForwardedDisks:
    disks: DiskStatsReader
    tunnels: Tunnels

    def read(self, target: EtcdTarget) -> DiskStats:
        return read_metrics(self.tunnels, target, self.disks.read)

    @contextmanager
    def connect(self, target: EtcdTarget) -> Iterator[Callable[[], DiskStats]]:
        with reach_metrics(self.tunnels, target) as reached, self.disks.connect(reached) as read:
            yield read


@dataclass(frozen=True, slots=True)
class ForwardedApis:
    apis: ApiServerClients
    tunnels: Tunnels

    @contextmanager
    def at(self, kubeconfig: str, url: str, nodes: Sequence[Node]) -> Iterator[ApiServerClient]:
        with tunnel_to_api_server(self.tunnels, url, nodes) as dial:
            yield self.apis.at(kubeconfig, url, dial)


@contextmanager
def tunnel_to_api_server(tunnels: Tunnels, url: str, nodes: Sequence[Node]) -> Iterator[str]:
    """Yield the server's address through its own node if nodes forward ports; "" for a direct connection.

    Any node can reach an address that is no node's.
    """
    host, port = urlsplit(url).hostname, urlsplit(url).port
    node = next((each for each in nodes if each.host == host), nodes[0])
    if not (node.ssh.forward and host and port):
        yield ""
        return
    with tunnels.tunnel(node, host, port) as dial:
        yield dial
