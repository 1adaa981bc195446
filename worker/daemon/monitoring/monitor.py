"""Background monitoring: threads that poll clusters, stores and records and update the metrics.

This file joins the watches and starts their threads. `pacing.py` says how often each check runs.
"""

import asyncio
import ctypes
import gc
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from quorate.monitoring.metrics import (
    MetricSample,
)
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.cluster_watches import ClusterWatches
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.metrics_server import MetricBoard
from worker.daemon.monitoring.notifier import Notifier
from worker.daemon.monitoring.obstacle_watch import ObstacleWatch
from worker.daemon.monitoring.pacing import Pacing, get_pacing
from worker.daemon.monitoring.periodic_checks import PeriodicCheck, start_thread
from worker.daemon.monitoring.records import RecordWatch
from worker.daemon.monitoring.temporal_watch import TemporalWatch
from worker.daemon.process.health import DaemonReadiness, raise_descriptor_limit
from worker.runtime.operations_client import OperationsClient, get_version
from worker.runtime.wiring import Wiring
from worker.service.records.operation_history import OperationHistory
from worker.state.state_directory import get_free_bytes

YOUNG_COLLECTIONS = 1000  # between two full ones that Python starts by itself; its default is 10


class DaemonMonitor:
    """All watches of one daemon."""

    def __init__(
        self,
        wiring: Wiring,
        operations: OperationsClient,
        loop: asyncio.AbstractEventLoop,
        readiness: DaemonReadiness | None = None,
    ) -> None:
        self.wiring, self.readiness = wiring, readiness or DaemonReadiness()
        self.board = MetricBoard()
        self.fleet = FleetWatch(wiring, self._query_server, self.check_records)
        self.temporal = TemporalWatch(operations, loop, self.board, self.fleet)
        self.records = RecordWatch(OperationHistory(wiring.settings.operations), self.board, self.fleet)
        self.watches = ClusterWatches(wiring, self.fleet, self.temporal, self.records)
        self.obstacles = ObstacleWatch(self.readiness)
        self.notifier = Notifier(wiring, self.board, self.watches, self.obstacles)
        self.stop_events: dict[str, threading.Event] = {}  # by check, the event that ends its thread
        self.board.publish("build", [MetricSample("quorate_build_info", (get_version(),), 1.0)])

    @property
    def pacing(self) -> Pacing:
        return get_pacing(self.wiring.settings.inventory)

    @property
    def clusters(self) -> tuple[ClusterMonitor, ...]:
        return self.watches.monitors

    def list_own_thread_checks(self) -> Iterator[PeriodicCheck]:
        """Yield the checks that concern all clusters. Each has a thread of its own."""
        pacing, watches = self.pacing, self.watches
        yield PeriodicCheck("left-out nodes", watches.check_left_out_nodes, watches.get_left_out_interval_s)
        yield PeriodicCheck("revision clock", watches.save_ticks, lambda: self.pacing.save_ticks_s)
        yield PeriodicCheck("saved samples", watches.saved_samples.write_file, lambda: self.pacing.save_samples_s)
        yield PeriodicCheck("idle connections", self.close_idle_connections, pacing.idle_ssh_s / 2)
        yield PeriodicCheck("records", self.check_records, pacing.records_s)
        yield PeriodicCheck("operations", self.temporal.check_running_operations, pacing.operations_s)
        yield PeriodicCheck("schedules", self.temporal.check_schedules, pacing.schedules_s)
        yield PeriodicCheck("obstacles", self.check_obstacles, pacing.obstacles_s)
        if pacing.garbage_s:
            yield PeriodicCheck("garbage", collect_garbage, pacing.garbage_s)
        yield from self.notifier.list_checks(pacing)

    def follow_inventory(self) -> None:
        """Run the checks that the inventory in `wiring.settings` calls for. Unchanged clusters keep their state."""
        self.wiring.hosts.shares_connections = self.pacing.shares_ssh_connections
        self.fleet.follow_inventory()
        self.build_watches()
        raise_descriptor_limit(self.pacing.descriptors)
        self.watches.start_checks()
        checks = {check.name: check for check in self.list_own_thread_checks()}
        for name in self.stop_events.keys() - checks.keys():
            self.stop_events.pop(name).set()
        for name in checks.keys() - self.stop_events.keys():
            self.stop_events[name] = threading.Event()
            start_thread(checks[name], self.stop_events[name])

    def build_watches(self) -> None:
        """Build the watches of clusters and webhooks, and publish the samples that need no query."""
        self.watches.build_watches()
        self.board.cluster_boards = tuple(each.board for each in self.clusters)
        self.board.bypasses_library = self.pacing.bypasses_metrics_library
        self.notifier.build_receivers()

    def close(self) -> None:
        for stop_event in self.stop_events.values():
            stop_event.set()
        self.fleet.close()
        self.watches.close()

    def close_idle_connections(self) -> None:
        """Close the SSH connections of past backups."""
        self.wiring.hosts.close_idle(keep=self.pacing.idle_ssh_kept, idle_s=self.pacing.idle_ssh_s)

    def check_records(self) -> None:
        """Update the metrics and notifications that come from the records in the state directory."""
        settings = self.wiring.settings
        if summary := self.records.read_changes(settings):
            self.obstacles.last_backups = {
                name: each.last_backup for name, each in summary.clusters.items() if each.last_backup
            }
            self.watches.request_catalogues(summary.changed_clusters)  # an operation may have changed their stores
        self.records.publish_ages(settings, {each.name: each.primary_store.last_attempt_at for each in self.clusters})

    def check_obstacles(self) -> None:
        """Measure whether backups are possible, and whether they follow the inventory file."""
        settings, now = self.wiring.settings, time.time()
        self.watches.fail_hanging_stores()
        self.board.publish(
            "obstacles", self.obstacles.check_clusters(self.clusters, now, self.temporal.paused_clusters)
        )
        self.board.publish("inventory", self.notifier.inventory_notice.check_inventory(settings, now))
        self.board.publish("disk", [MetricSample("quorate_state_free_bytes", (), get_free_bytes(settings.state))])

    def _query_server(self, cluster: str) -> None:
        self.temporal.query_server(cluster)


@contextmanager
def start_monitor(
    wiring: Wiring, operations: OperationsClient, readiness: DaemonReadiness
) -> Iterator[DaemonMonitor]:
    """Start all checks of the active daemon.

    Those that concern every cluster have threads of their own, so that a slow cluster or store does not delay them.
    """
    monitor = DaemonMonitor(wiring, operations, asyncio.get_running_loop(), readiness)
    monitor.watches.pool.start()
    try:
        monitor.follow_inventory()
        readiness.is_active = True
        yield monitor
    finally:
        monitor.close()
        readiness.is_active, readiness.cluster_obstacles = False, ()


def collect_garbage() -> None:
    """Make a full collection, and put off those of Python. The answers of polls would cause one every few seconds."""
    gc.set_threshold(*gc.get_threshold()[:2], YOUNG_COLLECTIONS)
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)  # the buffers of past backups lie between objects that stay
    if not gc.get_freeze_count():
        gc.freeze()  # later collections skip the modules and the first inventory
