"""Background monitoring: threads that poll clusters, stores and records and update the metrics.

They change no cluster and no backup.
"""

import asyncio
import random
import threading
import time
from collections import deque
from collections.abc import Coroutine, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any, TypeVar

import structlog
from temporalio.service import RPCError

from activities.adapters.etcd.polling import PollingClients
from activities.adapters.etcd.status_probe import TlsContexts
from quorate.drill.coverage import list_drill_coverage
from quorate.drill.coverage_metrics import sample_drill_coverage
from quorate.errors import Failed, Unreachable
from quorate.etcd.revision_clock import SAMPLE_EVERY_S, RevisionSample
from quorate.monitoring.metrics import (
    MetricSample,
    RunOutcome,
    sample_active_operations,
    sample_failed_backups,
)
from quorate.monitoring.notifications import (
    BLOCKED_OUTCOME,
    NOT_IN_FORCE_OUTCOME,
    Notification,
    build_approval_notification,
    build_hold_notification,
)
from quorate.monitoring.obstacles import OVERDUE_CAUSE
from quorate.schedule.temporal_names import BACKUP_TASK, parse_schedule_task
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor, build_cluster_monitor
from worker.daemon.monitoring.credential_renewal import RENEW_EVERY_S, renew_own_credentials
from worker.daemon.monitoring.daily_log_proof import LOOK_EVERY_S, DailyLogProof
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.inventory_notice import InventoryNotice
from worker.daemon.monitoring.late_start_watch import LateStartWatch
from worker.daemon.monitoring.left_out_watch import LeftOutWatch
from worker.daemon.monitoring.member_polls import MemberPolls
from worker.daemon.monitoring.metrics_server import MetricBoard, SavedCatalogueSamples
from worker.daemon.monitoring.obstacle_watch import ObstacleWatch
from worker.daemon.monitoring.pacing import collect_garbage, is_large_fleet, stretch_interval
from worker.daemon.monitoring.periodic_checks import CheckPool, PeriodicCheck, run_and_describe_failure, start_thread
from worker.daemon.monitoring.record_removal import REMOVE_EVERY_S, RecordRemoval
from worker.daemon.monitoring.record_summary import RecordSummary, update_summary
from worker.daemon.monitoring.remedy_watch import HEALTHY_SURVEY_S, LOOK_S, RemedyWatch, ServerOperations
from worker.daemon.monitoring.schedule_watch import Schedules, ScheduleWatch
from worker.daemon.monitoring.webhook_notifications import DeadMansSwitch, NotificationOutbox, WebhookReceiver
from worker.daemon.process.health import DaemonReadiness
from worker.daemon.process.machine_checks import raise_descriptor_limit
from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import query_few_at_once
from worker.runtime.operations_client import OperationsClient, OperationStatus, get_version
from worker.runtime.wiring import Wiring
from worker.service.records.operation_history import FinishedOperation, OperationHistory, measure_audit
from worker.state.state_disk import get_free_bytes

# The intervals of the checks.
LEFT_OUT_S = 1.0
SAVE_TICKS_S = 0.5
SAVE_SAMPLES_S = 2.0
THIN_CLOCK_S = 3600.0
IDLE_SSH_S = 2.0
CATALOGUE_S = 60.0
FIRST_CATALOGUE_S = 10.0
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
GARBAGE_S = 60.0

IDLE_SSH_KEPT = 9  # the connections of a backup of three nodes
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
    catalogue_checks: tuple[PeriodicCheck, ...]
    checks: tuple[PeriodicCheck, ...]  # all of them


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
    left_out_check: PeriodicCheck = field(init=False)
    fleet: FleetWatch = field(init=False)
    polls: MemberPolls = field(init=False)
    schedules: ScheduleWatch = field(init=False)
    unsaved_ticks: deque[tuple[str, RevisionSample]] = field(default_factory=deque)  # each with its cluster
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
        self.late_starts = LateStartWatch(self.wiring, self._list_runs)
        self.left_out_check = PeriodicCheck("left-out nodes", self.check_left_out_nodes, LEFT_OUT_S)
        self.fleet = FleetWatch(self.wiring, self.query_server)
        self.polls = MemberPolls(PollingClients(TlsContexts(self.wiring.secrets), self.wiring.etcds))
        self.schedules = ScheduleWatch(self.operations)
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

    def _list_runs(self) -> Iterator[RunOutcome]:
        return self.summary.list_runs()

    def _get_runs(self, cluster: str) -> tuple[RunOutcome, ...]:
        return self.summary.get_cluster(cluster).runs

    def list_own_thread_checks(self) -> Iterator[PeriodicCheck]:
        """Yield the checks that concern all clusters. Each has a thread of its own."""
        yield self.left_out_check
        yield PeriodicCheck("revision clock", self.save_ticks, SAVE_TICKS_S, stretches=True)
        yield PeriodicCheck("saved samples", self.saved_samples.write_file, SAVE_SAMPLES_S, stretches=True)
        yield PeriodicCheck("idle connections", self.close_idle_connections, IDLE_SSH_S / 2)
        yield PeriodicCheck("records", self.check_records, RECORDS_S)
        yield PeriodicCheck("operations", self.check_running_operations, RUNNING_OPERATIONS_S)
        yield PeriodicCheck("schedules", self.check_schedules, SCHEDULES_S)
        yield PeriodicCheck("obstacles", self.check_obstacles, OBSTACLES_S)
        if is_large_fleet(self.wiring.settings):
            yield PeriodicCheck("garbage", collect_garbage, GARBAGE_S)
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
        self.wiring.hosts.shares_connections = is_large_fleet(self.wiring.settings)  # steps on nodes have their own
        self.fleet.follow_inventory()
        self.build_watches()
        raise_descriptor_limit(self.wiring.settings.inventory)
        self.polls.replace_monitors(self.clusters)
        self.pool.cluster_count = len(self.watched_clusters)
        self.pool.replace_checks([check for each in self.watched_clusters.values() for check in each.checks])
        checks = {check.name: check for check in self.list_own_thread_checks()}
        for name in self.stop_events.keys() - checks.keys():
            self.stop_events.pop(name).set()
        for name in checks.keys() - self.stop_events.keys():
            self.stop_events[name] = threading.Event()
            start_thread(checks[name], self.stop_events[name], lambda: len(self.watched_clusters))

    def close(self) -> None:
        for stop_event in self.stop_events.values():
            stop_event.set()
        self.pool.close()
        self.polls.close()
        self.fleet.close()
        self.saved_samples.write_file()
        run_and_describe_failure(self.save_ticks)

    def build_watches(self) -> None:
        """Build the watches of clusters and webhooks, and publish the samples that need no query."""
        inventory = self.wiring.settings.inventory
        self.watched_clusters = {name: self._watch_cluster(name) for name in inventory.clusters}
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
                lambda: self.wiring.settings.console_url,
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
        monitor = build_cluster_monitor(
            self.wiring, self.fleet, self.saved_samples, self.unsaved_ticks, name, cluster
        )
        if failure := run_and_describe_failure(monitor.publish_initial_samples):
            log.warning("failing", what=name, error=failure)
        server = ServerOperations(self.operations, self.query_temporal, partial(self._get_runs, name))
        remedy_watch = RemedyWatch(self.wiring, server, name, monitor.get_statuses)
        remedies = remedy_watch if remedy_watch.is_needed else None
        removal = RecordRemoval(monitor, self.history) if inventory.records else None
        left_out = LeftOutWatch(self.wiring, monitor.board, name, cluster)
        catalogue_checks = tuple(list_catalogue_checks(monitor))
        checks = list(list_cluster_checks(monitor, remedies, removal))
        if cluster.backup.continuous:
            proof = DailyLogProof(self.operations, self.query_temporal, partial(self._get_runs, name), name)
            checks.append(PeriodicCheck(f"log proof of {name}", proof.start_if_due, LOOK_EVERY_S, "log proofs"))
        watched = WatchedCluster(
            relevant_settings, monitor, left_out, remedies, catalogue_checks, (*catalogue_checks, *checks)
        )
        if is_large_fleet(settings):
            spread_first_runs(watched, removal, len(inventory.clusters))
        return watched

    def close_idle_connections(self) -> None:
        """Close the SSH connections of past backups. In a large fleet, the next backup is of another cluster."""
        self.wiring.hosts.close_idle(
            keep=0 if is_large_fleet(self.wiring.settings) else IDLE_SSH_KEPT, idle_s=IDLE_SSH_S
        )

    def save_ticks(self) -> None:
        """Write the new samples of all revision clocks at once. Those that cannot be written are dropped."""
        ticks = []
        with suppress(IndexError):
            while True:
                ticks.append(self.unsaved_ticks.popleft())
        if ticks:
            self.wiring.revision_samples.add_many(ticks)

    def check_left_out_nodes(self) -> None:
        """Check the left-out nodes of all clusters at once, because each check reads the records.

        One failure does not stop the others.
        """
        left_out = self.wiring.left_out_records.read_by_cluster()
        self.left_out_check.stretches = not any(left_out.values())  # a large fleet has many records to list
        failures = [
            run_and_describe_failure(partial(watch.fence_nodes, left_out.get(watch.name, {})))
            for watch in self.left_out_watches
            if watch.had_nodes or watch.name in left_out
        ]
        if any(failures):
            raise Failed("; ".join(filter(None, failures)))

    def check_records(self) -> None:
        """Update the metrics and notifications that come from the records in the state directory."""
        settings = self.wiring.settings
        with self.history.lock:  # a record that is being removed is counted once
            operations = self.history.read_operations()
            if operations is not self.summary.operations or settings.inventory is not self.summary.inventory:
                self._summarize_records(operations, settings)
        last_attempts = {each.name: each.primary_store.last_attempt_at for each in self.clusters}
        records = self.summary.clusters.values()
        failures = (each.last_failed_backup for each in records if each.last_failed_backup)
        self.board.publish("attempts", sample_failed_backups(failures, last_attempts))
        drills = (drill for each in records for drill in each.drills)
        coverage = list_drill_coverage(settings.inventory, drills, datetime.now(UTC))
        self.board.publish("drills", sample_drill_coverage(coverage))
        self.fleet.record_history(operations, coverage)

    def _summarize_records(self, operations: Mapping[str, FinishedOperation], settings: Settings) -> None:
        summary = update_summary(self.summary, operations, settings)
        records = summary.clusters
        self.board.publish("runs", (sample for each in records.values() for sample in each.samples))
        self.board.publish("audit", measure_audit(operations))
        self.obstacles.last_backups = {name: each.last_backup for name, each in records.items() if each.last_backup}
        self.summary = summary
        if summary.changed_clusters:  # an operation may have changed their stores
            changed = filter(None, map(self.watched_clusters.get, summary.changed_clusters))
            self.pool.request_runs([check for each in changed for check in each.catalogue_checks])

    def check_obstacles(self) -> None:
        """Measure whether backups are possible, and whether they follow the inventory file."""
        clusters = self.clusters
        self._fail_hanging_stores()
        self.board.publish("obstacles", self.obstacles.check_clusters(clusters, time.time()))
        self.board.publish("inventory", self.inventory_notice.check_inventory(self.wiring.settings, time.time()))
        free_bytes = get_free_bytes(self.wiring.settings.state)
        self.board.publish("disk", [MetricSample("quorate_state_free_bytes", (), free_bytes)])

    def _fail_hanging_stores(self) -> None:
        blocked_targets, retries = self.pool.relieve_blocked_targets(), []
        for cluster in self.watched_clusters.values():
            for store, check in zip(cluster.monitor.stores, cluster.catalogue_checks, strict=True):
                store.fail_overdue_read()
                if check.target in blocked_targets and store.error is None and store.read_started_at is None:
                    store.fail_blocked_read()
                    retries.append(check)
        if retries:
            self.pool.request_runs(retries)

    def check_running_operations(self) -> None:
        """Query Temporal for the running operations, and update their metrics and notifications."""
        running = self.query_temporal(self._read_running_operations())
        self.temporal_answered_at = time.monotonic()
        self.fleet.record_operations(running)
        self.waiting_notifications = tuple(build_waiting_notifications(running))
        active = list_running_kinds(running)
        held = list_running_kinds(each for each in running if each.hold)
        awaiting = list_running_kinds(each for each in running if each.awaiting)
        self.board.publish("active", sample_active_operations(self.watched_clusters, active, held, awaiting))
        self.board.publish("failing steps", measure_failing_steps(running))

    def check_schedules(self) -> None:
        """Query Temporal for the schedules and their missed runs, and update their metrics."""
        self.schedules.follow_settings(self.wiring.settings)
        self._publish_schedules(self.query_temporal(self.schedules.read_round()))

    def _publish_schedules(self, schedules: Schedules) -> None:
        samples = tuple(measure_schedules(schedules))
        self.obstacles.paused_clusters = {
            each.labels[0] for each in samples if each.name == "quorate_schedule_paused" and each.value
        }
        self.board.publish("schedules", samples)
        read_times = (
            [self.schedules.read_at[each] for each in schedules] if is_large_fleet(self.wiring.settings) else []
        )
        self.fleet.record_schedules(schedules, self.schedules.wanted.keys() - schedules, min(read_times, default=0.0))

    def query_server(self, cluster: str) -> None:
        """Query the running operations out of turn, and the schedules of `cluster` unless that is ""."""
        self.check_running_operations()
        if cluster:
            self._publish_schedules(self.query_temporal(self.schedules.read_cluster(cluster)))

    def query_temporal(self, query: Coroutine[Any, Any, T]) -> T:
        """Query Temporal from a thread: its client belongs to the daemon's event loop."""
        try:
            return asyncio.run_coroutine_threadsafe(query, self.loop).result(ANSWER_S)
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"the Temporal server: {str(error) or 'no answer'}") from error

    async def _read_running_operations(self) -> tuple[OperationStatus, ...]:
        """Return the status of every running operation, from one request for any number of clusters."""
        runs = await self.operations.list_indexed_open_runs()
        return await query_few_at_once(self.operations.read_status, runs)

    def list_notifications(self) -> Iterator[Notification]:
        """Yield all notifications that the records and the present state call for."""
        for records in self.summary.clusters.values():
            yield from records.notifications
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
            and notification.incident not in summary.get_cluster(notification.cluster).open_incidents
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


def list_catalogue_checks(monitor: ClusterMonitor) -> Iterator[PeriodicCheck]:
    for store in monitor.stores:
        yield PeriodicCheck(
            f"catalogue of {store.label}",
            partial(monitor.read_catalogue, store),
            CATALOGUE_S,
            store.store_name,
            spread=True,
            retry_s=RETRY_S,
            stretches=True,
        )


def list_cluster_checks(
    monitor: ClusterMonitor, remedies: RemedyWatch | None, removal: RecordRemoval | None
) -> Iterator[PeriodicCheck]:
    """Yield the other checks that are repeated for one cluster."""
    name = monitor.name
    yield PeriodicCheck(f"clock of {name}", monitor.thin_clock, THIN_CLOCK_S, "clock", spread=True, stretches=True)
    for store in monitor.stores:
        yield PeriodicCheck(
            f"what is hidden of {store.label}",
            store.count_hidden_objects,
            HIDDEN_S,
            store.store_name,
            spread=True,
            stretches=True,
        )
    yield PeriodicCheck(
        f"credentials of {name}", monitor.check_credentials, CREDENTIALS_S, f"credentials of {name}", spread=True
    )
    if monitor.cluster.has_server_token:
        renew = partial(renew_own_credentials, monitor.wiring, name)
        yield PeriodicCheck(f"renewal of the credentials of {name}", renew, RENEW_EVERY_S, "renewals")
    if monitor.cluster.backup.continuous:
        yield PeriodicCheck(f"closed ports of {name}", monitor.check_closed_ports, SAMPLE_EVERY_S, "closed ports")
    if remedies:  # one target, so that surveys never take all threads
        yield PeriodicCheck(f"remedies of {name}", remedies.survey_if_due, LOOK_S, "remedies")
    if removal:
        yield PeriodicCheck(f"old records of {name}", removal.remove_when_due, RECORDS_S, "old records")


def spread_first_runs(cluster: WatchedCluster, removal: RecordRemoval | None, cluster_count: int) -> None:
    """Put off the first checks of a cluster in a large fleet by a random time, so that the polls can begin."""
    share, now = random.random(), time.monotonic()  # noqa: S311
    for check in cluster.checks:
        within_s = check.every_s if check.stretches else min(check.every_s, CATALOGUE_S)
        within_s = FIRST_CATALOGUE_S if check in cluster.catalogue_checks else within_s
        check.due_at = now + share * stretch_interval(within_s, cluster_count)
    if cluster.remedies:
        cluster.remedies.last_survey_at = time.time() - share * HEALTHY_SURVEY_S
    if removal:
        removal.finished_at = now - share * stretch_interval(REMOVE_EVERY_S, cluster_count)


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


def measure_schedules(schedules: Schedules) -> Iterator[MetricSample]:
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
