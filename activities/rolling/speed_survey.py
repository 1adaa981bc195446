"""Measure the disks and the network of members, and of machines that may become members."""

import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from activities.cluster.queries import Tunnels, ask_all, read_metrics, try_asking
from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from quorate.common.errors import CommandFailed, NoAnswer
from quorate.etcd.latencies import estimate_p99_s, subtract_buckets
from quorate.etcd.members import build_etcd_target
from quorate.etcd.routine_keys import PREFLIGHT_PREFIX
from quorate.node.speed_test import (
    DiskSpeed,
    build_disk_test,
    build_network_test,
    format_address,
    parse_disk_test,
    parse_network_test,
)
from quorate.ports import EtcdClient, LatencyReader
from quorate.remote.command import Command, Ticket, build_node
from quorate.rolling.preflight import (
    CONNECTIONS,
    LOAD_VALUE_BYTES,
    LOAD_WRITES_S,
    PreflightPlan,
    SpeedFigure,
    judge_disk,
    judge_load,
    judge_round_trips,
)

WRITERS = 15


@dataclass(frozen=True)
class SpeedSurvey:
    plan: PreflightPlan
    services: Services
    meters: LatencyReader
    tunnels: Tunnels
    ticket: Ticket
    stop: threading.Event = field(default_factory=threading.Event)  # ends all waiting after an interrupt

    def measure(self) -> tuple[SpeedFigure, ...]:
        """Measure all disks at once, then the network. A node that does not answer hides no other figure."""
        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(self._write_load) if self.plan.load else None
            try:
                disks = ask_all(self.plan.measured, self._measure_disk)
            except BaseException:
                self.stop.set()
                raise
        trips = ask_all(dict.fromkeys(source for source, _ in self.plan.paths), self._measure_network)
        return (
            *list_figures("wal-sync", disks),
            *list_figures("round-trip", trips),
            *((load.result(),) if load else ()),
        )

    def _measure_disk(self, name: str) -> tuple[SpeedFigure, ...]:
        plan = self.plan
        if name not in plan.seen.answering:
            printed = self._read(name, build_disk_test(plan.directory, plan.duration_s, plan.find_program(name)))
            if not (speed := parse_disk_test(printed)).syncs:
                raise CommandFailed(f"the test did not run: {printed.strip()[-300:]}")
            return judge_disk(name, speed)
        read = partial(
            read_metrics, self.tunnels, build_etcd_target(plan.settings, plan.get_member(name)), self.meters.latencies
        )
        before = read()
        self.stop.wait(plan.duration_s)
        now = read()
        syncs, commits = subtract_buckets(now.fsyncs, before.fsyncs), subtract_buckets(now.commits, before.commits)
        return judge_disk(
            name,
            DiskSpeed("member", int(syncs[-1][1]) if syncs else 0, estimate_p99_s(syncs), estimate_p99_s(commits)),
        )

    def _measure_network(self, name: str) -> tuple[SpeedFigure, ...]:
        urls = {
            other: self.plan.get_member(other).peer_urls[0] for source, other in self.plan.paths if source == name
        }
        found = parse_network_test(self._read(name, build_network_test(urls.values(), CONNECTIONS)))
        return tuple(
            judge_round_trips(name, other, found[format_address(url)], self.plan.timing)
            for other, url in urls.items()
        )

    def _read(self, name: str, command: Command) -> str:
        node = build_node(self.plan.cluster, self.plan.settings, self.plan.get_member(name))
        return self.services.hosts.read_output(node, command, self.ticket).decode(errors="replace")

    def _write_load(self) -> SpeedFigure:
        """Write at a fixed rate, and delete the keys. All writes are one act in the audit trail."""
        name, prefix = min(self.plan.seen.reads), PREFLIGHT_PREFIX
        target = build_etcd_target(self.plan.settings, self.plan.get_member(name))
        pen = AuditWriter(self.services.journals(self.ticket.operation), self.ticket, name, time)
        with self.services.etcds.etcds.at(target) as etcd, ThreadPoolExecutor(WRITERS) as pool:
            write, keys = partial(self._write_key, etcd), [f"{prefix}{number}" for number in range(WRITERS)]
            try:
                times_s = pen.record_call(
                    ("etcd", "put", f"{prefix}*"), lambda: [*itertools.chain.from_iterable(pool.map(write, keys))]
                )
            finally:
                pen.record_call(("etcd", "delete", "--prefix", prefix), lambda: etcd.delete_prefix(prefix))
        return judge_load(name, times_s, self.plan.duration_s)

    def _write_key(self, etcd: EtcdClient, key: str) -> list[float]:
        """Write one key again and again, and return how long each successful write took."""
        began, times_s = time.monotonic(), []
        for number in itertools.count(1):
            asked = time.monotonic()
            if asked - began >= self.plan.duration_s or self.stop.is_set():
                break
            if not isinstance(try_asking(etcd.put, key, bytes(LOAD_VALUE_BYTES)), NoAnswer):
                times_s.append(time.monotonic() - asked)
            self.stop.wait(max(0.0, began + number * WRITERS / LOAD_WRITES_S - time.monotonic()))
        return times_s


def list_figures(what: str, answers: dict[str, tuple[SpeedFigure, ...] | NoAnswer]) -> Iterator[SpeedFigure]:
    for name, each in answers.items():
        yield from (
            (SpeedFigure(name, what, None, 0, "unknown", "", each.reason),) if isinstance(each, NoAnswer) else each
        )
