"""Ask etcd over plain HTTP (urllib3), with a client certificate: its metrics, and what gRPC does not tell."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

import urllib3

from activities.adapters.etcd.connection import find_member_link
from activities.adapters.http import read_body
from activities.adapters.tls import build_tls_context, open_memory_file
from activities.links import MeasuredLinks
from quorate.common.errors import Denied, Unreachable
from quorate.etcd.latencies import (
    FSYNC,
    QUOTA_METRIC,
    DiskStats,
    MemberLatencies,
    parse_database_figures,
    parse_latencies,
)
from quorate.etcd.members import EtcdTarget
from quorate.etcd.membership import ClusterView
from quorate.ports import SecretResolver

ANSWER_S = 2.0
ANSWER_BYTES_MAX = 16 << 20  # the metrics have about 200 KiB
JSON_ERRORS = (ValueError, LookupError, TypeError, AttributeError, RecursionError)
CLUSTER_VERSION = re.compile(r'^etcd_cluster_version{cluster_version="([^"]+)"} 1$', re.MULTILINE)
ACTIVE_PEER = re.compile(r'^etcd_network_active_peers{.*Remote="([0-9a-f]+)"} 1$', re.MULTILINE)
DISK_METRICS = (f"{FSYNC}_count", f"{FSYNC}_sum", "etcd_disk_defrag_inflight", QUOTA_METRIC)
DISK_SAMPLE = re.compile(rf"\n({'|'.join(DISK_METRICS)}) (.+)")


@dataclass(frozen=True, slots=True)
class EtcdMetrics:
    """Implements the ports DiskStatsReader and LatencyReader, and reads what a member knows of its cluster."""

    secrets: SecretResolver
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def read(self, target: EtcdTarget) -> DiskStats:
        return parse_disk(self._read_metrics(target), f"metrics of {target.name}")

    @contextmanager
    def connect(self, target: EtcdTarget) -> Iterator[Callable[[], DiskStats]]:
        with self._open_pool(target) as pool:
            yield lambda: parse_disk(read_text(pool, target), f"metrics of {target.name}")

    def latencies(self, target: EtcdTarget) -> MemberLatencies:
        text = self._read_metrics(target)
        return replace(parse_latencies(text), database=parse_database_figures(text))

    def read_cluster_view(self, target: EtcdTarget) -> ClusterView:
        text = self._read_metrics(target)
        return ClusterView(next(iter(CLUSTER_VERSION.findall(text)), ""), frozenset(ACTIVE_PEER.findall(text)))

    def has_v2_keys(self, target: EtcdTarget) -> bool:
        """Tell whether the member serves keys of the v2 API. Denied if it does not show them to this client."""
        with self._open_pool(target) as pool:
            status, text = request_path(pool, target, "/v2/keys/")
        if status == HTTPStatus.NOT_FOUND:
            return False
        with suppress(*JSON_ERRORS):
            return "nodes" in json.loads(text)["node"]
        raise Denied(f"the v2 keys of {target.name} ({target.url}): it answered {status}")

    def read_client_urls_from_peer(self, target: EtcdTarget) -> tuple[str, ...]:
        """Return the client URLs that a peer port lists; none if this is no peer port."""
        with suppress(Unreachable, *JSON_ERRORS), self._open_pool(target) as pool:
            members = json.loads(request_path(pool, target, "/members")[1])
            return tuple(str(url) for each in members for url in each.get("clientURLs") or ())
        return ()

    def _read_metrics(self, target: EtcdTarget) -> str:
        with self._open_pool(target) as pool:
            return read_text(pool, target)

    def _open_pool(self, target: EtcdTarget) -> urllib3.PoolManager:
        link = find_member_link(self.links, target)
        headers = {"Accept-Encoding": "gzip"} if link.is_distant else {}
        with map_metrics_errors(target):
            security = self._security(target)
        return urllib3.PoolManager(headers=headers, retries=False, timeout=link.extend_wait(ANSWER_S), **security)

    def _security(self, target: EtcdTarget) -> dict[str, Any]:
        parts = urlsplit(target.url)
        if parts.scheme == "http":
            return {}
        ca = self.secrets.resolve(target.ca).decode() if target.ca else None
        context = build_tls_context(ca)
        if target.cert and target.key:
            with open_memory_file(
                self.secrets.resolve(target.cert) + b"\n" + self.secrets.resolve(target.key)
            ) as path:
                context.load_cert_chain(path)
        name = parts.hostname
        named = {"server_hostname": name, "assert_hostname": name} if target.dial else {}
        return {"ssl_context": context, **named}


@contextmanager
def map_metrics_errors(target: EtcdTarget) -> Iterator[None]:
    try:
        yield
    except (urllib3.exceptions.HTTPError, ValueError, OSError) as error:
        raise Unreachable(f"metrics of {target.name} ({target.url}): {error}") from error


def request_path(pool: urllib3.PoolManager, target: EtcdTarget, path: str) -> tuple[int, str]:
    parts = urlsplit(target.url)
    with map_metrics_errors(target):
        url = f"{parts.scheme}://{target.dial or parts.netloc}{path}"
        answer = pool.request("GET", url, redirect=False, preload_content=False)
        body = read_body(answer, ANSWER_BYTES_MAX, f"{path} of {target.name} ({target.url})")
    return answer.status, body.decode(errors="replace")


def read_text(pool: urllib3.PoolManager, target: EtcdTarget) -> str:
    status, text = request_path(pool, target, "/metrics")
    if status != HTTPStatus.OK:
        raise Denied(f"metrics of {target.name} ({target.url}): it answered {status}")
    return text


def parse_disk(text: str, what: str) -> DiskStats:
    """Parse the disk metrics. Denied if they are not etcd's. Version 3.4 does not report a defragmentation."""
    found = {name: float(value) for name, value in DISK_SAMPLE.findall(f"\n{text}")}
    try:
        fsyncs, fsyncs_s = int(found[DISK_METRICS[0]]), found[DISK_METRICS[1]]
    except KeyError as error:
        raise Denied(f"{what}: the metric {error} is missing") from error
    return DiskStats(fsyncs, fsyncs_s, found.get(DISK_METRICS[2], 0.0) > 0, int(found.get(DISK_METRICS[3], 0.0)))
