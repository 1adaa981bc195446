"""Serve `/metrics` with the last known figures; a scrape measures nothing."""

import json
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from prometheus_client import (
    CollectorRegistry,
    PlatformCollector,
    ProcessCollector,
    make_wsgi_app,
    start_http_server,
)
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from quorate.backup.catalogue import Manifest
from quorate.errors import Unreachable
from quorate.monitoring.metrics import METRICS, MetricSample
from worker.daemon.health import DaemonReadiness, add_health_paths
from worker.runtime import temporal_server

FAMILIES = {"gauge": GaugeMetricFamily, "counter": CounterMetricFamily}


@dataclass(eq=False, slots=True)
class MetricBoard(Collector):
    """The last figures of every source. Each source replaces all of its figures at once."""

    figures: dict[str, tuple[MetricSample, ...]] = field(default_factory=dict)  # by source
    parts: tuple["MetricBoard", ...] = ()  # one for each cluster, so that its figures go when it leaves the inventory

    def tell(self, source: str, figures: Iterable[MetricSample]) -> None:
        self.figures[source] = tuple(figures)

    def collect(self) -> Iterator[Metric]:
        by_name: dict[str, list[MetricSample]] = {}
        for figures in (each for board in (self, *self.parts) for each in board.figures.copy().values()):
            for figure in figures:
                by_name.setdefault(figure.name, []).append(figure)
        for metric in METRICS:
            family = FAMILIES[metric.kind](metric.name, metric.help, labels=metric.labels)
            for figure in by_name.get(metric.name, ()):
                family.add_metric(figure.labels, figure.value)
            yield family


def build_registry(board: MetricBoard) -> CollectorRegistry:
    """Add the board's figures to those of the process."""
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    registry.register(board)
    return registry


@contextmanager
def serve_metrics(board: MetricBoard, host: str, port: int, readiness: DaemonReadiness) -> Iterator[int]:
    """Serve metrics, `/healthz` and `/readyz` on threads of their own, and return the port.

    Unreachable if the port cannot be opened.
    """
    registry = build_registry(board)
    try:
        server, _ = start_http_server(port, host, registry)
    except OSError as error:
        raise Unreachable(f"/metrics cannot be served on {host}:{port}: {error.strerror}") from error
    server.set_app(add_health_paths(make_wsgi_app(registry), readiness))
    try:
        yield int(server.server_port)
    finally:
        server.shutdown()
        server.server_close()


@dataclass(eq=False, slots=True)
class LastCatalogueFigures:
    """The last known figures of every store, for a daemon that starts while a store is unavailable.

    All clusters share one file, and therefore one object.
    """

    path: Path
    known: dict[str, str] = field(init=False)  # by place, in the file's format
    lock: threading.Lock = field(default_factory=threading.Lock)

    def __post_init__(self) -> None:
        try:
            self.known = {place: json.dumps(said) for place, said in json.loads(self.path.read_text()).items()}
        except (OSError, ValueError, AttributeError):
            self.known = {}

    def keep(self, place: str, latest: Manifest | None, figures: Iterable[MetricSample]) -> None:
        said = {
            "latest": latest.encode().decode() if latest else "",
            "figures": [[each.name, each.labels, each.value] for each in figures],
        }
        text = json.dumps(said)
        with self.lock:
            self.known[place] = text
            whole = ", ".join(f"{json.dumps(name)}: {each}" for name, each in self.known.items())
            temporal_server.replace_file(self.path, f"{{{whole}}}")

    def of(self, place: str) -> tuple[Manifest | None, tuple[MetricSample, ...]]:
        """Return the saved figures; none if there are none, or if another version wrote them."""
        labels = {metric.name: len(metric.labels) for metric in METRICS}
        try:
            said = json.loads(self.known[place])
            figures = [MetricSample(name, tuple(of), float(value)) for name, of, value in said["figures"]]
            latest = Manifest.model_validate_json(said["latest"]) if said["latest"] else None
        except (KeyError, ValueError, TypeError):
            return None, ()
        return latest, tuple(each for each in figures if labels.get(each.name) == len(each.labels))
