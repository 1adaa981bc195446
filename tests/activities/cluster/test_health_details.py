"""What is asked beside a survey: everybody at once, and whoever is late or refuses is left out."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from activities.cluster.health_details import HealthDetails
from quorate.common.errors import Denied, Unreachable
from quorate.etcd.latencies import MemberLatencies, estimate_quantile_s
from quorate.etcd.members import EtcdTarget
from quorate.inventory.machines import Kubernetes
from quorate.inventory.models import Cluster
from quorate.ports import ApiServerClient
from quorate.remote.command import Node
from tests.fakes.etcd import FakeCluster
from tests.support.cluster.demo_cluster import inventory
from tests.support.fake_api_server import FakeApiServer

TOOK = MemberLatencies(fsyncs=((0.001, 1.0), (float("inf"), 1.0)))


@dataclass
class Meters:
    late: tuple[str, ...] = ()
    over: threading.Event = field(default_factory=threading.Event)
    dialled: list[str] = field(default_factory=list)

    def has_v2_keys(self, _target: EtcdTarget) -> bool:
        return False

    def latencies(self, target: EtcdTarget) -> MemberLatencies:
        self.dialled.append(target.dial)
        if target.name in self.late:
            self.over.wait(30)
        if target.name == "c":
            raise Denied("metrics of c: it answered 403")
        return TOOK


@dataclass
class Apis:
    silent: str = ""
    dialled: dict[str, str] = field(default_factory=dict)

    def at(self, kubeconfig: str, url: str, dial: str = "") -> ApiServerClient:
        if url == self.silent:
            raise Unreachable(f"{url} does not answer")
        self.dialled[url] = dial
        return FakeApiServer({}, 1)


class Tunnels:
    @contextmanager
    def tunnel(self, node: Node, host: str, port: int) -> Iterator[str]:
        yield f"{node.name}>{host}:{port}"


URLS = ("https://127.0.0.1:6443", "https://127.0.0.2:6443", "https://balancer.lan:443")


def kubernetes(tmp_path: Path, *, forward: bool = False) -> Cluster:
    cluster = inventory(tmp_path).clusters["demo"]
    ssh = cluster.ssh.model_copy(update={"forward": forward})
    return cluster.model_copy(update={"kubernetes": Kubernetes(kubeconfig="file:/k", api_urls=URLS), "ssh": ssh})


def counting(nodes: int) -> FakeCluster:
    cluster = FakeCluster()
    for number in range(nodes):
        cluster.add(f"/registry/minions/worker-{number}", b"")
    cluster.add("/registry/minionsless", b"")
    return cluster


def test_health_details_leave_out_servers_that_refuse(tmp_path: Path) -> None:
    watcher = HealthDetails(counting(7), Meters(), Apis(silent=URLS[1]), Tunnels())
    found = watcher.ask(kubernetes(tmp_path)).heard(30)
    assert found.members == {"a": TOOK, "b": TOOK}
    assert found.apis == dict.fromkeys((URLS[0], URLS[2]), "1.34.1")
    assert found.silent_apis == (URLS[1],)
    assert found.nodes == 7


@pytest.mark.slow
def test_health_details_leave_out_late_members(tmp_path: Path) -> None:
    meters = Meters(late=("a",))
    began = time.monotonic()
    found = HealthDetails(FakeCluster(), meters, Apis(), Tunnels()).ask(kubernetes(tmp_path)).heard(0.5)
    took_s = time.monotonic() - began
    meters.over.set()
    assert took_s < 10
    assert found.members == {"b": TOOK}


def test_health_details_count_no_nodes_without_kubernetes(tmp_path: Path) -> None:
    plain = inventory(tmp_path).clusters["demo"]
    found = HealthDetails(counting(7), Meters(), Apis(), Tunnels()).ask(plain).heard(30)
    assert (found.nodes, found.apis) == (None, {})


def test_health_details_are_read_through_nodes_with_forwarding(tmp_path: Path) -> None:
    meters, apis = Meters(), Apis()
    HealthDetails(FakeCluster(), meters, apis, Tunnels()).ask(kubernetes(tmp_path, forward=True)).heard(30)
    assert sorted(meters.dialled) == ["a>127.0.0.1:11", "b>127.0.0.2:11", "c>127.0.0.3:11"]
    assert apis.dialled == {URLS[0]: "a>127.0.0.1:6443", URLS[1]: "b>127.0.0.2:6443", URLS[2]: "a>balancer.lan:443"}


@pytest.mark.parametrize(
    ("buckets", "took_s"),
    [
        ((), None),
        (((0.1, 0.0), (float("inf"), 0.0)), None),
        (((0.1, 100.0), (float("inf"), 100.0)), 0.099),
        (((0.1, 98.0), (0.2, 100.0), (float("inf"), 100.0)), 0.15),
        (((0.1, 10.0), (float("inf"), 100.0)), 0.1),
    ],
)
def test_quantile_is_estimated_like_prometheus(
    buckets: tuple[tuple[float, float], ...], took_s: float | None
) -> None:
    assert estimate_quantile_s(buckets, 0.99) == (pytest.approx(took_s) if took_s else None)
