"""Reach members, nodes and API servers, also through a tunnel, and ask them all at once or one after another."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from typing import Protocol
from urllib.parse import urlsplit

from activities.attempt import AttemptThreads
from activities.engine.audited import AuditedHosts
from quorate.common.errors import CommandFailed, NoAnswer, NotForwarded, QuorateError, TlsRefused, Unreachable
from quorate.etcd.key_ranges import ABSENT, GuardedWrite, StoredRecord
from quorate.etcd.latencies import DiskStats
from quorate.etcd.members import EtcdTarget
from quorate.ports import (
    ApiServerClient,
    ApiServerClients,
    DiskStatsReader,
    EtcdClient,
    EtcdClients,
    RemoteNodes,
)
from quorate.remote.command import Command, Node

# Ask several targets.
# An error becomes a NoAnswer, so that a silent one hides no other answer.

WRITE_ATTEMPTS = 5

PARALLEL = 32


def ask_all[T](
    names: Iterable[str], ask: Callable[[str], T], within_s: float | None = None
) -> dict[str, T | NoAnswer]:
    """Ask all at the same time, and return every answer."""
    pool = AttemptThreads(PARALLEL)
    asked = {name: pool.submit(try_asking, ask, name) for name in names}
    pool.shutdown(wait=False)
    return collect_answers(asked, time.monotonic(), within_s)


def collect_answers[T](
    asked: Mapping[str, Future[T | NoAnswer]], began: float, within_s: float | None, instead: str = ""
) -> dict[str, T | NoAnswer]:
    """Return the answers that arrive in time. The others count as silent, and are not waited for."""
    wait(asked.values(), None if within_s is None else max(0.0, began + within_s - time.monotonic()))
    late = f"did not answer within {within_s or 0:g} s"
    return {
        name: each.result() if each.done() else NoAnswer(instead or f"{name} {late}", late=True)
        for name, each in asked.items()
    }


def try_asking[T](ask: Callable[..., T], *about: object) -> T | NoAnswer:
    try:
        return ask(*about)
    except QuorateError as error:
        return NoAnswer(
            str(error),
            error.kind,
            late=isinstance(error, Unreachable) and error.late,
            output=error.output if isinstance(error, CommandFailed) else "",
            has_expired_certificate=isinstance(error, TlsRefused) and error.has_expired,
            problem=error.problem if error.subject else "",
        )


def ask_any_member[T](
    at: Callable[[EtcdTarget], AbstractContextManager[EtcdClient]],
    targets: Iterable[EtcdTarget],
    ask: Callable[[EtcdClient], T],
) -> T:
    """Return the first answer. If there is none, Unreachable quotes the errors of all members."""
    said: list[str] = []
    for target in targets:
        try:
            with at(target) as etcd:
                return ask(etcd)
        except QuorateError as error:
            said.append(str(error))
    raise Unreachable("; ".join(said))


def write_absent_records(
    etcd: EtcdClient, batch: Mapping[bytes, StoredRecord], read_guards: Callable[[], dict[bytes, int]] = dict
) -> None:
    """Write those records of a batch whose keys are absent, in one transaction."""
    for _ in range(WRITE_ATTEMPTS):
        if not batch or etcd.commit_write(GuardedWrite(read_guards() | dict.fromkeys(batch, ABSENT), batch)):
            return
        present = etcd.read_records(batch)
        batch = {key: record for key, record in batch.items() if key not in present}
    raise Unreachable("other clients keep writing the same keys")


def read_node_text(hosts: RemoteNodes | AuditedHosts, node: Node, command: Command) -> str:
    """Return the whole output of a command that only reads. Bytes that are not UTF-8 are replaced."""
    return b"".join(hosts.read(node, command)).decode(errors="replace")


def read_secret(hosts: RemoteNodes | AuditedHosts, node: Node, command: Command) -> bytes:
    """Return output that has keys or tokens. Refusal if sudo would record it without the inventory's consent."""
    return b"".join(hosts.read(node, replace(command, is_secret=True)))


# Reach members and API servers through their nodes, because their ports may be closed to other machines.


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
