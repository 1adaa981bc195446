"""Collect details beside a survey for a person who waits. Late answers are left out."""

from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

from activities.cluster.queries import ForwardedApis, Tunnels, read_metrics, try_asking, tunnel_to_api_server
from quorate.common.errors import NoAnswer, QuorateError, Unreachable
from quorate.engine.gates import is_scan_unnoticed
from quorate.etcd.latencies import NODE_RECORDS, ClusterVitals, MemberLatencies
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.inventory.models import Cluster
from quorate.kubernetes.api_health import ApiHealth
from quorate.ports import ApiHealthReader, ApiServerClients, EtcdClients, LatencyReader
from quorate.remote.command import build_node

PARALLEL = 32


@dataclass(frozen=True)
class PendingDetails:
    """Running queries; `heard` waits for a limited time."""

    members: dict[str, Future[MemberLatencies]] = field(default_factory=dict)
    apis: dict[str, Future[str]] = field(default_factory=dict)
    nodes: tuple[Future[int | None], ...] = ()
    v2_keys: dict[str, Future[bool]] = field(default_factory=dict)

    def heard(self, within_s: float) -> ClusterVitals:
        everybody: list[Future[Any]] = [
            *self.members.values(),
            *self.apis.values(),
            *self.nodes,
            *self.v2_keys.values(),
        ]
        wait(everybody, within_s)
        return ClusterVitals(
            members={name: took for name, each in self.members.items() if (took := get_result(each)) is not None},
            apis={url: version for url, each in self.apis.items() if (version := get_result(each))},
            nodes=max((count for each in self.nodes if (count := get_result(each)) is not None), default=None),
            silent_apis=tuple(url for url, each in self.apis.items() if is_silent(each)),
            has_v2_keys={name: has for name, each in self.v2_keys.items() if (has := get_result(each)) is not None},
        )


def get_result[T](asked: Future[T]) -> T | None:
    """Return the result; None if it is late, or was refused."""
    if not asked.done():
        return None
    try:
        return asked.result()
    except QuorateError:
        return None


def is_silent[T](asked: Future[T]) -> bool:
    """Whether there is no answer; a refusal is an answer."""
    return not asked.done() or isinstance(asked.exception(), Unreachable)


@dataclass(frozen=True)
class HealthDetails:
    etcds: EtcdClients
    meters: LatencyReader
    apis: ApiServerClients
    tunnels: Tunnels

    def ask(self, cluster: Cluster) -> PendingDetails:
        """Start all queries without waiting."""
        pool = ThreadPoolExecutor(PARALLEL, "vitals")
        targets = {member.name: build_etcd_target(cluster, member) for member in cluster.members}
        asked = PendingDetails(
            members={name: pool.submit(self._latencies, each) for name, each in targets.items()},
            apis={url: pool.submit(self._version, cluster, url) for url in list_api_urls(cluster)},
            nodes=tuple(pool.submit(self._nodes, each) for each in targets.values() if has_kubernetes(cluster)),
            v2_keys={
                name: pool.submit(self.meters.has_v2_keys, each) for name, each in targets.items() if not each.through
            },
        )
        pool.shutdown(wait=False)
        return asked

    def _latencies(self, member: EtcdTarget) -> MemberLatencies:
        return read_metrics(self.tunnels, member, self.meters.latencies)

    def _nodes(self, member: EtcdTarget) -> int | None:
        """Count in a small database. For a large one, the newest backup tells the number."""
        with self.etcds.at(member) as etcd:
            return etcd.count(f"{NODE_RECORDS}/") if is_scan_unnoticed([etcd.look()]) else None

    def _version(self, cluster: Cluster, url: str) -> str:
        assert cluster.kubernetes, "there is a URL of it"
        nodes = [build_node("", cluster, member) for member in cluster.members]
        with ForwardedApis(self.apis, self.tunnels).at(cluster.kubernetes.kubeconfig, url, nodes) as api:
            return api.version()


def list_api_urls(cluster: Cluster) -> tuple[str, ...]:
    return cluster.kubernetes.api_urls if cluster.kubernetes else ()


def has_kubernetes(cluster: Cluster) -> bool:
    return bool(cluster.kubernetes or cluster.control_plane)


def ask_api_servers(
    reader: ApiHealthReader, tunnels: Tunnels, cluster: Cluster
) -> dict[str, Future[ApiHealth | NoAnswer]]:
    """Ask each API server whether the cluster can be used, and do not wait."""

    def read_health(url: str) -> ApiHealth:
        assert cluster.kubernetes, "there is a URL of it"
        nodes = [build_node("", cluster, member) for member in cluster.members]
        with ExitStack() as stack:
            try:
                dial = stack.enter_context(tunnel_to_api_server(tunnels, url, nodes))
            except QuorateError as error:  # a refusal of SSH is no refusal of the kubeconfig
                raise Unreachable(str(error)) from error
            return reader.read_health(cluster.kubernetes.kubeconfig, url, dial)

    pool = ThreadPoolExecutor(PARALLEL, "api-health")
    asked = {url: pool.submit(try_asking, read_health, url) for url in list_api_urls(cluster)}
    pool.shutdown(wait=False)
    return asked
