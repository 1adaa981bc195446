"""Background monitoring: threads that poll clusters, stores and records and update the metrics.

They change no cluster and no backup.
"""

import asyncio
import threading
import time
from collections.abc import Coroutine, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any, TypeVar

import structlog
from temporalio.service import RPCError

from quorate.drill.coverage import DrillRun, list_drill_coverage, sample_drill_coverage, select_drill_runs
from quorate.errors import Failed, Unreachable
from quorate.etcd.revision_clock import SAMPLE_EVERY_S
from quorate.inventory.models import Inventory
from quorate.monitoring.incidents import trace_incidents
from quorate.monitoring.metrics import (
    MetricSample,
    RunOutcome,
    sample_active_operations,
    sample_failed_backups,
    sample_runs,
)
from quorate.monitoring.notifications import (
    BLOCKED_OUTCOME,
    NOT_IN_FORCE_OUTCOME,
    Notification,
    build_approval_notification,
    build_hold_notification,
    build_run_notifications,
)
from quorate.monitoring.obstacles import OVERDUE_CAUSE
from quorate.schedule.temporal_names import BACKUP_TASK, parse_schedule_task
from worker.daemon.cluster_monitor import ClusterMonitor, build_cluster_monitor
from worker.daemon.daily_log_proof import LOOK_EVERY_S, DailyLogProof
from worker.daemon.health import DaemonReadiness
from worker.daemon.inventory_notice import InventoryNotice
from worker.daemon.late_start_watch import LateStartWatch
from worker.daemon.left_out_watch import LeftOutWatch
from worker.daemon.metrics_server import MetricBoard, SavedCatalogueSamples
from worker.daemon.obstacle_watch import ObstacleWatch
from worker.daemon.periodic_checks import CheckPool, PeriodicCheck, run_and_describe_failure, start_thread
from worker.daemon.record_removal import RecordRemoval
from worker.daemon.remedy_watch import LOOK_S, RemedyWatch, ServerOperations
from worker.daemon.webhook_notifications import GIVE_UP_AFTER_S, DeadMansSwitch, NotificationOutbox, WebhookReceiver
from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import query_few_at_once
from worker.runtime.operations_client import OperationsClient, OperationStatus, get_version
from worker.runtime.wiring import Wiring
from worker.service.operation_history import FinishedOperation, OperationHistory, measure_audit
from worker.service.schedule_status import ScheduleStatus, survey_schedules
from worker.service.wanted_schedules import WantedSchedule
from worker.state.removed_records import read_removed_counts
from worker.state.state_disk import get_free_bytes

# The intervals of the checks.
LEFT_OUT_S = 1.0
CATALOGUE_S = 60.0
RETRY_S = 10.0  # for a store that has failed
OBSTACLES_S = 5.0
HIDDEN_S = 600.0  # the store has to list every version for it
RECORDS_S = 15.0
RUNNING_OPERATIONS_S = 10.0
SCHEDULES_S = 30.0
CREDENTIALS_S = 3600.0
NOTIFICATIONS_S = 5.0
LATE_STARTS_S = 60.0
PING_S = 60.0

ANSWER_S = 30.0  # for one query of Temporal
T = TypeVar("T")
log = structlog.get_logger("quorate.eyes")  # released logs have this name


@dataclass(frozen=True, slots=True)
class WatchedCluster:
    """Everything that watches one cluster. It is built again when its `settings` change."""

    settings: object  # the parts of the inventory that it depends on
    monitor: ClusterMonitor
    left_out: LeftOutWatch
    remedies: RemedyWatch | None
    checks: tuple[PeriodicCheck, ...]


@dataclass(frozen=True, slots=True)
class RecordSummary:
    """The summary of the records. It is computed again only when one of them has changed."""

    operations: Mapping[str, FinishedOperation] | None = None  # by id; None before the first read
    runs: tuple[RunOutcome, ...] = ()
    notifications: tuple[Notification, ...] = ()
    open_incidents: frozenset[str] = frozenset()
    drills: tuple[DrillRun, ...] = ()
    failed_backups: tuple[RunOutcome, ...] = ()  # the last one of each cluster


@dataclass(slots=True)
class DaemonMonitor:
    """All checks of one daemon."""

    wiring: Wiring
    operations: OperationsClient
    loop: asyncio.AbstractEventLoop
    readiness: DaemonReadiness = field(default_factory=DaemonReadiness)
    board: MetricBoard = field(default_factory=MetricBoard)
    watched_clusters: Mapping[str, WatchedCluster] = field(default_factory=dict)
    receivers: tuple[WebhookReceiver, ...] = ()
    history: OperationHistory = field(init=False)
    outbox: NotificationOutbox = field(init=False)
    saved_samples: SavedCatalogueSamples = field(init=False)
    obstacles: ObstacleWatch = field(init=False)
    late_starts: LateStartWatch = field(init=False)
    inventory_notice: InventoryNotice = field(default_factory=InventoryNotice)
    summary: RecordSummary = field(default_factory=RecordSummary)
    summary_inventory: Inventory | None = None  # the inventory from which `summary` was computed
    waiting_notifications: tuple[Notification, ...] = ()  # about operations that wait for a person
    temporal_answered_at: float = field(default_factory=time.monotonic)  # by `time.monotonic()`
    pool: CheckPool = field(default_factory=lambda: CheckPool(()))
    stop_events: dict[str, threading.Event] = field(default_factory=dict)  # by check, the event that ends its thread

    def __post_init__(self) -> None:
        settings = self.wiring.settings
        self.history = OperationHistory(settings.operations)
        self.outbox = NotificationOutbox(settings.state / "notices.json")
        self.saved_samples = SavedCatalogueSamples(settings.state / "figures.json")
        self.obstacles = ObstacleWatch(self.readiness)
        self.late_starts = LateStartWatch(self.wiring, lambda: self.summary.runs)
        self.board.publish("build", [MetricSample("quorate_build_info", (get_version(),), 1.0)])

    @property
    def clusters(self) -> tuple[ClusterMonitor, ...]:
        return tuple(each.monitor for each in self.watched_clusters.values())

    @property
    def left_out_watches(self) -> tuple[LeftOutWatch, ...]:
        return tuple(each.left_out for each in self.watched_clusters.values())

    @property
    def remedy_watches(self) -> tuple[RemedyWatch, ...]:
        return tuple(each.remedies for each in self.watched_clusters.values() if each.remedies)

    def list_own_thread_checks(self) -> Iterator[PeriodicCheck]:
        """Yield the checks that concern all clusters. Each has a thread of its own."""
        yield PeriodicCheck("left-out nodes", self.check_left_out_nodes, LEFT_OUT_S)
        yield PeriodicCheck("records", self.check_records, RECORDS_S)
        yield PeriodicCheck("operations", self.check_running_operations, RUNNING_OPERATIONS_S)
        yield PeriodicCheck("schedules", self.check_schedules, SCHEDULES_S)
        yield PeriodicCheck("obstacles", self.check_obstacles, OBSTACLES_S)
        if self.receivers:
            yield PeriodicCheck("late starts", self.late_starts.check_recent_operations, LATE_STARTS_S)
        for receiver in self.receivers:
            yield PeriodicCheck(
                f"webhook {receiver.name}", partial(self.send_notifications, receiver), NOTIFICATIONS_S
            )
        if self.wiring.settings.inventory.notify.deadman:
            yield PeriodicCheck("dead man's switch", self.ping_deadman, PING_S)

    def follow_inventory(self) -> None:
        """Run the checks that the inventory in `wiring.settings` calls for. Unchanged clusters keep their state."""
        self.build_watches()
        self.pool.replace_checks([check for each in self.watched_clusters.values() for check in each.checks])
        checks = {check.name: check for check in self.list_own_thread_checks()}
        for name in self.stop_events.keys() - checks.keys():
            self.stop_events.pop(name).set()
        for name in checks.keys() - self.stop_events.keys():
            self.stop_events[name] = threading.Event()
            start_thread(checks[name], self.stop_events[name])

    def close(self) -> None:
        for stop_event in self.stop_events.values():
            stop_event.set()
        self.pool.close()

    def build_watches(self) -> None:
        """Build the watches of clusters and webhooks, and publish the samples that need no query."""
        inventory, previous_watches = self.wiring.settings.inventory, self.watched_clusters
        self.watched_clusters = {name: self._watch_cluster(name) for name in inventory.clusters}
        for name, cluster in previous_watches.items():
            if self.watched_clusters.get(name) is not cluster:
                self.wiring.revision_sampler.connections.close(name)
        self.board.cluster_boards = tuple(each.board for each in self.clusters)
        receivers_by_settings = {each.settings: each for each in self.receivers}
        self.receivers = tuple(
            receivers_by_settings.get(each)
            or WebhookReceiver(
                each,
                self.wiring.webhooks,
                self.wiring.secrets,
                self.outbox,
                self.list_notifications,
                self.is_resolved,
            )
            for each in dict.fromkeys(inventory.notify.webhooks)
        )
        self._publish_pending_counts()

    def _watch_cluster(self, name: str) -> WatchedCluster:
        settings = self.wiring.settings
        cluster, inventory = settings.get_cluster(name), settings.inventory
        stores = [inventory.stores[each] for each in cluster.backup.stores]
        relevant_settings = cluster, stores, inventory.records, bool(inventory.notify.webhooks)
        if (previous := self.watched_clusters.get(name)) and previous.settings == relevant_settings:
            return previous
        monitor = build_cluster_monitor(self.wiring, MetricBoard(), self.saved_samples, name, cluster)
        if failure := run_and_describe_failure(monitor.publish_initial_samples):
            log.warning("failing", what=name, error=failure)
        server = ServerOperations(self.operations, self.query_temporal, lambda: self.summary.runs)
        remedy_watch = RemedyWatch(self.wiring, server, name, monitor.get_statuses)
        remedies = remedy_watch if remedy_watch.is_needed else None
        removal = RecordRemoval(monitor, self.history) if inventory.records else None
        left_out = LeftOutWatch(self.wiring, monitor.board, name, cluster)
        checks = list(list_cluster_checks(monitor, remedies, removal))
        if cluster.backup.continuous:
            proof = DailyLogProof(self.operations, self.query_temporal, lambda: self.summary.runs, name)
            checks.append(PeriodicCheck(f"log proof of {name}", proof.start_if_due, LOOK_EVERY_S, "log proofs"))
        return WatchedCluster(relevant_settings, monitor, left_out, remedies, tuple(checks))

    def check_left_out_nodes(self) -> None:
        """Check the left-out nodes of all clusters at once, because each check reads the records.

        One failure does not stop the others.
        """
        left_out = self.wiring.left_out_records.read_by_cluster()
        failures = [
            run_and_describe_failure(partial(watch.fence_nodes, left_out.get(watch.name, {})))
            for watch in self.left_out_watches
        ]
        if any(failures):
            raise Failed("; ".join(filter(None, failures)))

    def check_records(self) -> None:
        """Update the metrics and notifications that come from the records in the state directory."""
        settings = self.wiring.settings
        with self.history.lock:  # a record that is being removed is counted once
            operations = self.history.read_operations()
            if operations is not self.summary.operations or settings.inventory is not self.summary_inventory:
                self._summarize_records(operations, settings)
        last_attempts = {each.name: each.primary_store.last_attempt_at for each in self.clusters}
        self.board.publish("attempts", sample_failed_backups(self.summary.failed_backups, last_attempts))
        coverage = list_drill_coverage(settings.inventory, self.summary.drills, datetime.now(UTC))
        self.board.publish("drills", sample_drill_coverage(coverage))

    def _summarize_records(self, operations: Mapping[str, FinishedOperation], settings: Settings) -> None:
        clusters, now = settings.inventory.clusters, time.time()
        runs = tuple(sorted((run for each in operations.values() for run in each.runs), key=lambda run: run.began))
        backups = [run for run in runs if run.kind == "backup"]
        recent_runs = [run for run in runs if now - run.ended < GIVE_UP_AFTER_S]
        incidents = trace_incidents(runs, {name: len(each.backup.stores) for name, each in clusters.items()})
        self.board.publish("runs", sample_runs(runs, clusters, read_removed_counts(settings.state)))
        self.board.publish("audit", measure_audit(operations))
        self.obstacles.last_backups = {run.cluster: run for run in backups}
        self.summary_inventory = settings.inventory
        self.summary = RecordSummary(
            operations,
            runs,
            notifications=tuple(build_run_notifications(recent_runs, incidents.by_operation)),
            open_incidents=incidents.open,
            drills=tuple(select_drill_runs(runs)),
            failed_backups=tuple({run.cluster: run for run in backups if run.result == "failed"}.values()),
        )

    def check_obstacles(self) -> None:
        """Measure whether backups are possible, and whether they follow the inventory file."""
        clusters = self.clusters
        for store in (store for each in clusters for store in each.stores):
            store.fail_overdue_read()
        self.board.publish("obstacles", self.obstacles.check_clusters(clusters, time.time()))
        self.board.publish("inventory", self.inventory_notice.check_inventory(self.wiring.settings, time.time()))
        free_bytes = get_free_bytes(self.wiring.settings.state)
        self.board.publish("disk", [MetricSample("quorate_state_free_bytes", (), free_bytes)])

    def check_running_operations(self) -> None:
        """Query Temporal for the running operations, and update their metrics and notifications."""
        running = self.query_temporal(self._read_running_operations())
        self.temporal_answered_at = time.monotonic()
        self.waiting_notifications = tuple(build_waiting_notifications(running))
        active = list_running_kinds(running)
        held = list_running_kinds(each for each in running if each.hold)
        awaiting = list_running_kinds(each for each in running if each.awaiting)
        self.board.publish(
            "active", sample_active_operations([each.name for each in self.clusters], active, held, awaiting)
        )
        self.board.publish("failing steps", measure_failing_steps(running))

    def check_schedules(self) -> None:
        """Query Temporal for the schedules and their missed runs, and update their metrics."""
        schedules = self.query_temporal(survey_schedules(self.wiring.settings, self.operations.client))
        samples = tuple(measure_schedules(schedules))
        self.obstacles.paused_clusters = {
            each.labels[0] for each in samples if each.name == "quorate_schedule_paused" and each.value
        }
        self.board.publish("schedules", samples)

    def query_temporal(self, query: Coroutine[Any, Any, T]) -> T:
        """Query Temporal from a thread: its client belongs to the daemon's event loop."""
        try:
            return asyncio.run_coroutine_threadsafe(query, self.loop).result(ANSWER_S)
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"the Temporal server: {error or 'no answer'}") from error

    async def _read_running_operations(self) -> tuple[OperationStatus, ...]:
        """Return the status of every running operation, from one request for any number of clusters."""
        runs = await self.operations.list_indexed_open_runs()
        return await query_few_at_once(self.operations.read_status, runs)

    def list_notifications(self) -> Iterator[Notification]:
        """Yield all notifications that the records and the present state call for."""
        yield from self.summary.notifications
        yield from self.obstacles.notifications
        yield from self.inventory_notice.notifications
        yield from self.late_starts.notifications.values()
        yield from self.waiting_notifications
        for watch in self.remedy_watches:
            yield from watch.notices

    def is_resolved(self, notification: Notification) -> bool:
        """Return whether the checks have shown that the notification's incident is over."""
        if notification.outcome == NOT_IN_FORCE_OUTCOME and not notification.operation:
            return self.inventory_notice.differs_since is None
        if notification.incident in self.obstacles.incident_starts or self.readiness.find_own_obstacle():
            return False
        if (watched_cluster := self.watched_clusters.get(notification.cluster)) is None:
            return True
        if notification.outcome == BLOCKED_OUTCOME and notification.incident.endswith(f"/{OVERDUE_CAUSE}"):
            last_backup = self.obstacles.last_backups.get(notification.cluster)
            return last_backup is not None and last_backup.ended > notification.at
        summary = self.summary
        return (
            summary.operations is not None
            and notification.incident not in summary.open_incidents
            and watched_cluster.monitor.primary_store.is_readable
        )

    def send_notifications(self, receiver: WebhookReceiver) -> None:
        try:
            receiver.send_pending()
        finally:
            self._publish_pending_counts()

    def _publish_pending_counts(self) -> None:
        self.board.publish("notices", (sample for each in self.receivers for sample in each.samples))

    def ping_deadman(self) -> None:
        if obstacle := self.readiness.find_own_obstacle():
            raise Failed(f"the dead man's switch is left alone: {obstacle.message}")
        if url := self.wiring.settings.inventory.notify.deadman:
            DeadMansSwitch(url, self.wiring.webhooks, self.wiring.secrets, self.measure_temporal_silence_s).ping()

    def measure_temporal_silence_s(self) -> float:
        return time.monotonic() - self.temporal_answered_at


def list_cluster_checks(
    monitor: ClusterMonitor, remedies: RemedyWatch | None, removal: RecordRemoval | None
) -> Iterator[PeriodicCheck]:
    """Yield the checks that are repeated for one cluster. The revision clocks of all are sampled together."""
    name = monitor.name
    yield PeriodicCheck(f"clock of {name}", monitor.sample_clock, SAMPLE_EVERY_S, f"members of {name}")
    for store in monitor.stores:
        yield PeriodicCheck(
            f"catalogue of {store.label}",
            store.read_catalogue,
            CATALOGUE_S,
            store.store_name,
            spread=True,
            retry_s=RETRY_S,
        )
        yield PeriodicCheck(
            f"what is hidden of {store.label}", store.count_hidden_objects, HIDDEN_S, store.store_name, spread=True
        )
    yield PeriodicCheck(
        f"credentials of {name}", monitor.check_credentials, CREDENTIALS_S, f"credentials of {name}", spread=True
    )
    if remedies:  # one target, so that surveys never take all threads
        yield PeriodicCheck(f"remedies of {name}", remedies.survey_if_due, LOOK_S, "remedies")
    if removal:
        yield PeriodicCheck(f"old records of {name}", removal.remove_when_due, RECORDS_S, "old records")


def list_running_kinds(running: Iterable[OperationStatus]) -> list[tuple[str, str]]:
    """Return cluster and kind of each operation."""
    return [(each.run.cluster, each.run.kind) for each in running]


def measure_failing_steps(running: Iterable[OperationStatus]) -> Iterator[MetricSample]:
    """Yield metrics of steps that are being retried."""
    for status in running:
        for step in status.activities:
            labels = (status.run.cluster, status.run.kind, step.place)
            if step.failure:
                yield MetricSample("quorate_step_attempt", (*labels, step.error_kind or "timeout"), step.attempt)
            if step.next_attempt_at:
                yield MetricSample("quorate_step_next_attempt_timestamp_seconds", labels, step.next_attempt_at)


def build_waiting_notifications(running: Iterable[OperationStatus]) -> Iterator[Notification]:
    """Yield notifications about operations that wait for a person."""
    for status in running:
        run = status.run
        if status.hold:
            yield build_hold_notification(run.cluster, run.kind, run.operation, status.hold)
        if status.awaiting:
            yield build_approval_notification(run.cluster, run.kind, run.operation, run.started_at, status.awaiting)


def measure_schedules(
    schedules: Mapping[str, tuple[WantedSchedule | None, ScheduleStatus | None]],
) -> Iterator[MetricSample]:
    """Measure the backup schedules of the inventory. Drills and maintenance are measured from the records."""
    for wanted, status in schedules.values():
        if wanted and status and parse_schedule_task(wanted.id) == BACKUP_TASK:
            labels = (wanted.cluster,)
            yield MetricSample("quorate_schedule_paused", labels, float(status.is_paused))
            yield MetricSample("quorate_schedule_missed", labels, status.missed_count)
            yield MetricSample("quorate_schedule_skipped", labels, status.skipped_count)
            if status.next_run_at:
                yield MetricSample("quorate_schedule_next_run_timestamp_seconds", labels, status.next_run_at)


@contextmanager
def start_monitor(
    wiring: Wiring, operations: OperationsClient, readiness: DaemonReadiness
) -> Iterator[DaemonMonitor]:
    """Start all checks of the active daemon.

    Those that concern every cluster have threads of their own, so that a slow cluster or store does not delay them.
    """
    monitor = DaemonMonitor(wiring, operations, asyncio.get_running_loop(), readiness)
    monitor.pool.start()
    try:
        monitor.follow_inventory()
        readiness.is_active = True
        yield monitor
    finally:
        monitor.close()
        readiness.is_active, readiness.cluster_obstacles = False, ()
