"""Serve `/metrics` with the last published samples. A scrape measures nothing."""

import json
import socket
import threading
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

from prometheus_client import (
    CollectorRegistry,
    PlatformCollector,
    ProcessCollector,
    make_wsgi_app,
)
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import generate_latest, gzip_accepted
from prometheus_client.registry import Collector

from activities.durable_files import replace_file
from quorate.backup.catalogue import Manifest
from quorate.common.errors import Unreachable
from quorate.monitoring.metric_definitions import METRICS
from quorate.monitoring.metrics import MetricSample
from worker.daemon.process.health import DaemonReadiness, add_health_paths
from worker.runtime.limited_server import LimitedHandler, LimitedServer

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

TEXT_FORMAT = "text/plain; version=0.0.4; charset=utf-8"
GZIP_FORMAT = 16 + zlib.MAX_WBITS
LABEL_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", '"': r"\""})
FAMILIES = {"gauge": GaugeMetricFamily, "counter": CounterMetricFamily}


@dataclass(eq=False, slots=True)
class MetricBoard(Collector):
    """The last samples of every source. Each source replaces all of its samples at once."""

    samples: dict[str, tuple[MetricSample, ...]] = field(default_factory=dict)  # by source
    cluster_boards: tuple[MetricBoard, ...] = ()  # a board each, so that a removed cluster takes its samples along
    bypasses_library: bool = False  # whether `format_text` answers a scrape

    def publish(self, source: str, samples: Iterable[MetricSample]) -> None:
        self.samples[source] = tuple(samples)

    def _group_samples(self) -> dict[str, list[MetricSample]]:
        samples_by_name: dict[str, list[MetricSample]] = {}
        for samples in (each for board in (self, *self.cluster_boards) for each in board.samples.copy().values()):
            for sample in samples:
                samples_by_name.setdefault(sample.name, []).append(sample)
        return samples_by_name

    def collect(self) -> Iterator[Metric]:
        samples_by_name = self._group_samples()
        for metric in METRICS:
            family = FAMILIES[metric.kind](metric.name, metric.help, labels=metric.labels)
            for sample in samples_by_name.get(metric.name, ()):
                family.add_metric(sample.labels, sample.value)
            yield family

    def format_text(self) -> Iterator[bytes]:
        """Yield each metric in the text format of Prometheus."""
        samples_by_name, escape = self._group_samples(), cache(lambda label: label.translate(LABEL_ESCAPES))
        for metric in METRICS:
            name = metric.exported_name
            labels = ",".join(f'{label}="%s"' for label in metric.labels)
            line = f"{name}{{{labels}}} %r\n" if labels else f"{name} %r\n"
            samples = samples_by_name.get(metric.name, ())
            lines = "".join([line % (*map(escape, each.labels), float(each.value)) for each in samples])
            yield f"# HELP {name} {metric.help}\n# TYPE {name} {metric.kind}\n{lines}".encode()


def build_registry(board: MetricBoard | None) -> CollectorRegistry:
    """Build a registry with the metrics of the process and the samples of the board."""
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    if board:
        registry.register(board)
    return registry


def build_metrics_app(board: MetricBoard) -> WSGIApplication:
    """Answer scrapes. Those of a large fleet bypass the library, which would keep the daemon busy for a second."""
    library_app: WSGIApplication = make_wsgi_app(build_registry(board))
    process_registry = build_registry(None)

    def serve_request(request: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        is_plain_scrape = request["REQUEST_METHOD"] == "GET" and not request.get("QUERY_STRING")
        if not board.bypasses_library or not is_plain_scrape:
            return library_app(request, start_response)
        parts: Iterable[bytes] = chain([generate_latest(process_registry)], board.format_text())
        headers = [("Content-Type", TEXT_FORMAT)]
        if gzip_accepted(request.get("HTTP_ACCEPT_ENCODING", "")):
            compressor = zlib.compressobj(1, wbits=GZIP_FORMAT)
            parts = [*map(compressor.compress, parts), compressor.flush()]
            headers.append(("Content-Encoding", "gzip"))
        start_response("200 OK", headers)
        return [b"".join(parts)]

    return serve_request


class MetricsHandler(LimitedHandler, WSGIRequestHandler):
    """Answers one request on each connection."""


class MetricsServer(LimitedServer, WSGIServer):
    def __init__(self, host: str, port: int) -> None:
        self.address_family, *_, address = socket.getaddrinfo(
            host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        super().__init__((address[0], port), MetricsHandler)


@contextmanager
def serve_metrics(board: MetricBoard, host: str, port: int, readiness: DaemonReadiness) -> Iterator[int]:
    """Serve metrics, `/healthz` and `/readyz` on threads of their own, and return the port.

    Unreachable if the port cannot be opened.
    """
    try:
        server = MetricsServer(host, port)
    except OSError as error:
        raise Unreachable(f"/metrics cannot be served on {host}:{port}: {error.strerror}") from error
    server.set_app(add_health_paths(build_metrics_app(board), readiness))
    threading.Thread(target=server.serve_forever, name="metrics", daemon=True).start()
    try:
        yield int(server.server_port)
    finally:
        server.shutdown()
        server.server_close()


@dataclass(eq=False, slots=True)
class SavedCatalogueSamples:
    """The last samples of every store, saved for a daemon that starts while a store is unavailable.

    All clusters share one file, and therefore one object. `write_file` writes all their changes at once.
    """

    path: Path
    entries: dict[str, str] = field(init=False)  # JSON text by "CLUSTER in STORE"
    has_changes: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)

    def __post_init__(self) -> None:
        try:
            self.entries = {label: json.dumps(entry) for label, entry in json.loads(self.path.read_text()).items()}
        except OSError, ValueError, AttributeError:
            self.entries = {}

    def save(self, label: str, latest: Manifest | None, samples: Iterable[MetricSample]) -> None:
        entry = {
            "latest": latest.encode().decode() if latest else "",
            "figures": [[each.name, each.labels, each.value] for each in samples],
        }
        self.entries[label], self.has_changes = json.dumps(entry), True

    def write_file(self) -> None:
        with self.lock, suppress(OSError):  # a full disk has its own finding
            if self.has_changes:
                self.has_changes = False
                entries = self.entries.copy().items()
                parts = [part for name, entry in entries for part in (", ", json.dumps(name), ": ", entry)]
                replace_file(self.path, map(str.encode, ("{", *parts[1:], "}")))  # joined, they would take megabytes

    def load(self, label: str) -> tuple[Manifest | None, tuple[MetricSample, ...]]:
        """Return the newest backup and the samples that were saved. Samples of another version are left out."""
        label_counts = {metric.name: len(metric.labels) for metric in METRICS}
        try:
            entry = json.loads(self.entries[label])
            samples = [
                MetricSample(name, tuple(label_values), float(value))
                for name, label_values, value in entry["figures"]
            ]
            latest = Manifest.model_validate_json(entry["latest"]) if entry["latest"] else None
        except KeyError, ValueError, TypeError:
            return None, ()
        return latest, tuple(each for each in samples if label_counts.get(each.name) == len(each.labels))
