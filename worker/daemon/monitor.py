"""Background monitoring: threads that poll clusters, stores and records and update the metrics.

They change no cluster and no backup.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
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
from worker.daemon.health import DaemonReadiness
from worker.daemon.inventory_notice import InventoryNotice
from worker.daemon.late_start_watch import LateStartWatch
from worker.daemon.left_out_watch import LeftOutWatch
from worker.daemon.metrics_server import LastCatalogueFigures, MetricBoard
from worker.daemon.obstacle_watch import ObstacleWatch
from worker.daemon.periodic_checks import CheckPool, PeriodicCheck, run_and_describe_failure, start_thread
from worker.daemon.record_removal import RecordRemoval
from worker.daemon.remedy_watch import LOOK_S, RemedyWatch, ServerOperations
from worker.daemon.webhook_notifications import GIVEN_UP_S, DeadMansSwitch, NotificationOutbox, WebhookReceiver
from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import ask_few_at_once
from worker.runtime.operations_client import OperationsClient, OperationStatus, get_version
from worker.runtime.wiring import Wiring
from worker.service.operation_history import FinishedOperation, OperationHistory, measure_audit
from worker.service.schedule_status import ScheduleStatus, survey_schedules
from worker.service.wanted_schedules import WantedSchedule
from worker.state.removed_records import read_removed_counts
from worker.state.state_disk import get_free_bytes

LEFT_OUT_S = 1.0
CATALOGUE_S = 60.0
RETRY_S = 10.0  # for a store that has failed
OBSTACLES_S = 5.0
HIDDEN_S = 600.0  # the store has to list every version for it
RECORDS_S = 15.0
ACTIVE_S = 10.0
SCHEDULES_S = 30.0
CREDENTIALS_S = 3600.0
NOTICES_S = 5.0
LATE_STARTS_S = 60.0
PING_S = 60.0
ANSWER_S = 30.0
T = TypeVar("T")
log = structlog.get_logger("quorate.eyes")


@dataclass(frozen=True, slots=True)
class WatchedCluster:
    """Everything that watches one cluster. It is built again when `entry` changes."""

    entry: object  # the parts of the inventory that it depends on
    monitor: ClusterMonitor
    left_out: LeftOutWatch
    remedies: RemedyWatch | None
    checks: tuple[PeriodicCheck, ...]


@dataclass(frozen=True, slots=True)
class RecordSummary:
    """The summary of the records. It is computed again only when one of them has changed."""

    past: Mapping[str, FinishedOperation] | None = None  # None before the first read
    runs: tuple[RunOutcome, ...] = ()
    notices: tuple[Notification, ...] = ()
    incidents: frozenset[str] = frozenset()  # those that are open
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
    watched: Mapping[str, WatchedCluster] = field(default_factory=dict)
    receivers: tuple[WebhookReceiver, ...] = ()
    past: OperationHistory = field(init=False)
    outbox: NotificationOutbox = field(init=False)
    last_figures: LastCatalogueFigures = field(init=False)
    obstacles: ObstacleWatch = field(init=False)
    late_starts: LateStartWatch = field(init=False)
    inventory_notice: InventoryNotice = field(default_factory=InventoryNotice)
    summary: RecordSummary = field(default_factory=RecordSummary)
    summarized: Inventory | None = None  # the inventory that was in force then
    holds: tuple[Notification, ...] = ()
    answered: float = field(default_factory=time.monotonic)  # time of Temporal's last answer
    pool: CheckPool = field(default_factory=lambda: CheckPool(()))
    threads: dict[str, threading.Event] = field(default_factory=dict)  # by check, the event that ends its thread

    def __post_init__(self) -> None:
        settings = self.wiring.settings
        self.past = OperationHistory(settings.operations)
        self.outbox = NotificationOutbox(settings.state / "notices.json")
        self.last_figures = LastCatalogueFigures(settings.state / "figures.json")
        self.obstacles = ObstacleWatch(self.readiness)
        self.late_starts = LateStartWatch(self.wiring, lambda: self.summary.runs)
        self.board.tell("build", [MetricSample("quorate_build_info", (get_version(),), 1.0)])

    @property
    def clusters(self) -> tuple[ClusterMonitor, ...]:
        return tuple(each.monitor for each in self.watched.values())

    @property
    def left_out(self) -> tuple[LeftOutWatch, ...]:
        return tuple(each.left_out for each in self.watched.values())

    @property
    def remedies(self) -> tuple[RemedyWatch, ...]:
        return tuple(each.remedies for each in self.watched.values() if each.remedies)

    @property
    def looks(self) -> Iterator[tuple[str, Callable[[], None], float]]:
        """Yield the checks that have a thread of their own: name, function, interval."""
        yield "left-out nodes", self.look_at_left_out, LEFT_OUT_S
        yield "records", self.records, RECORDS_S
        yield "operations", self.active, ACTIVE_S
        yield "schedules", self.scheduled, SCHEDULES_S
        yield "obstacles", self.look_for_obstacles, OBSTACLES_S
        if self.receivers:
            yield "late starts", self.late_starts.look, LATE_STARTS_S
        for receiver in self.receivers:
            yield f"webhook {receiver.name}", partial(self.tell, receiver), NOTICES_S
        if self.wiring.settings.inventory.notify.deadman:
            yield "dead man's switch", self.ping_deadman, PING_S

    def reload(self) -> None:
        """Run the checks that the inventory in `wiring.settings` calls for. Unchanged clusters keep their state."""
        self.begin()
        self.pool.replace_checks([check for each in self.watched.values() for check in each.checks])
        wanted = {name: PeriodicCheck(name, run, every_s) for name, run, every_s in self.looks}
        for name in self.threads.keys() - wanted.keys():
            self.threads.pop(name).set()
        for name in wanted.keys() - self.threads.keys():
            self.threads[name] = threading.Event()
            start_thread(wanted[name], self.threads[name])

    def close(self) -> None:
        for closed in self.threads.values():
            closed.set()
        self.pool.close()

    def begin(self) -> None:
        """Build the watches of clusters and webhooks, with the figures that are available locally."""
        inventory, before = self.wiring.settings.inventory, self.watched
        self.watched = {name: self._watch_cluster(name) for name in inventory.clusters}
        for name, each in before.items():
            if self.watched.get(name) is not each:
                self.wiring.clock.connections.close(name)
        self.board.parts = tuple(each.board for each in self.clusters)
        known = {each.settings: each for each in self.receivers}
        self.receivers = tuple(
            known.get(each)
            or WebhookReceiver(
                each, self.wiring.webhooks, self.wiring.secrets, self.outbox, self.notices, self.is_resolved
            )
            for each in dict.fromkeys(inventory.notify.webhooks)
        )
        self.count_waiting()

    def _watch_cluster(self, name: str) -> WatchedCluster:
        settings = self.wiring.settings
        cluster, inventory = settings.cluster(name), settings.inventory
        stores = [inventory.stores[each] for each in cluster.backup.stores]
        entry = cluster, stores, inventory.records, bool(inventory.notify.webhooks)
        if (before := self.watched.get(name)) and before.entry == entry:
            return before
        monitor = build_cluster_monitor(self.wiring, MetricBoard(), self.last_figures, name, cluster)
        if failure := run_and_describe_failure(monitor.begin):
            log.warning("failing", what=name, error=failure)
        server = ServerOperations(self.operations, self.asked, lambda: self.summary.runs)
        watch = RemedyWatch(self.wiring, server, name, monitor.get_statuses)
        remedies = watch if watch.is_needed else None
        removal = RecordRemoval(monitor, self.past) if inventory.records else None
        left_out = LeftOutWatch(self.wiring, monitor.board, name, cluster)
        return WatchedCluster(
            entry, monitor, left_out, remedies, tuple(list_cluster_checks(monitor, remedies, removal))
        )

    def look_at_left_out(self) -> None:
        """Check the left-out nodes of all clusters at once, because each check reads the records.

        One failure does not stop the others.
        """
        left = self.wiring.left_out.by_cluster()
        failures = [
            run_and_describe_failure(partial(watch.watch, left.get(watch.name, {}))) for watch in self.left_out
        ]
        if any(failures):
            raise Failed("; ".join(filter(None, failures)))

    def records(self) -> None:
        """Measure what the records in the state directory say."""
        settings = self.wiring.settings
        with self.past.lock:  # a record that is being removed is counted once
            past = self.past.look()
            if past is not self.summary.past or settings.inventory is not self.summarized:
                self._summarize(past, settings)
        attempted = {each.name: each.stock.attempted for each in self.clusters}
        self.board.tell("attempts", sample_failed_backups(self.summary.failed_backups, attempted))
        held = list_drill_coverage(settings.inventory, self.summary.drills, datetime.now(UTC))
        self.board.tell("drills", sample_drill_coverage(held))

    def _summarize(self, past: Mapping[str, FinishedOperation], settings: Settings) -> None:
        clusters, now = settings.inventory.clusters, time.time()
        runs = tuple(sorted((run for each in past.values() for run in each.runs), key=lambda run: run.began))
        backups = [run for run in runs if run.kind == "backup"]
        recent = [run for run in runs if now - run.ended < GIVEN_UP_S]
        incidents = trace_incidents(runs, {name: len(each.backup.stores) for name, each in clusters.items()})
        self.board.tell("runs", sample_runs(runs, clusters, read_removed_counts(settings.state)))
        self.board.tell("audit", measure_audit(past))
        self.obstacles.last_backups = {run.cluster: run for run in backups}
        self.summarized, self.summary = (
            settings.inventory,
            RecordSummary(
                past,
                runs,
                notices=tuple(build_run_notifications(recent, incidents.by_operation)),
                incidents=incidents.open,
                drills=tuple(select_drill_runs(runs)),
                failed_backups=tuple({run.cluster: run for run in backups if run.result == "failed"}.values()),
            ),
        )

    def look_for_obstacles(self) -> None:
        """Measure whether backups are possible, and whether they follow the inventory file."""
        clusters = self.clusters
        for stock in (stock for each in clusters for stock in each.stocks):
            stock.notice_silence()
        self.board.tell("obstacles", self.obstacles.look(clusters, time.time()))
        self.board.tell("inventory", self.inventory_notice.look(self.wiring.settings, time.time()))
        free_bytes = get_free_bytes(self.wiring.settings.state)
        self.board.tell("disk", [MetricSample("quorate_state_free_bytes", (), free_bytes)])

    def active(self) -> None:
        """Measure running operations, which Temporal knows."""
        running = self.asked(self.running())
        self.answered = time.monotonic()
        self.holds = tuple(build_waiting_notices(running))
        active = list_running_kinds(running)
        held = list_running_kinds(each for each in running if each.hold)
        awaiting = list_running_kinds(each for each in running if each.awaiting)
        self.board.tell(
            "active", sample_active_operations([each.name for each in self.clusters], active, held, awaiting)
        )
        self.board.tell("failing steps", measure_failing_steps(running))

    def scheduled(self) -> None:
        """Measure schedules and missed runs, which Temporal knows."""
        found = self.asked(survey_schedules(self.wiring.settings, self.operations.client))
        figures = tuple(measure_schedules(found))
        self.obstacles.paused = {
            each.labels[0] for each in figures if each.name == "quorate_schedule_paused" and each.value
        }
        self.board.tell("schedules", figures)

    def asked(self, question: Coroutine[Any, Any, T]) -> T:
        """Query Temporal from a thread: its client belongs to the daemon's event loop."""
        try:
            return asyncio.run_coroutine_threadsafe(question, self.loop).result(ANSWER_S)
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"the Temporal server: {error or 'no answer'}") from error

    async def running(self) -> tuple[OperationStatus, ...]:
        """Return the status of every running operation, from one request for any number of clusters."""
        found = await self.operations.listed()
        return await ask_few_at_once(self.operations.glimpse_of, found)

    def notices(self) -> Iterator[Notification]:
        """Yield all notifications that the records and the present state call for."""
        yield from self.summary.notices
        yield from self.obstacles.notices
        yield from self.inventory_notice.notices
        yield from self.late_starts.notices.values()
        yield from self.holds
        for watch in self.remedies:
            yield from watch.notices

    def is_resolved(self, notice: Notification) -> bool:
        """Return whether a notification's incident is seen to be over. After a start nothing has been seen."""
        if notice.outcome == NOT_IN_FORCE_OUTCOME and not notice.operation:
            return self.inventory_notice.since is None
        if notice.incident in self.obstacles.began or self.readiness.find_own_obstacle():
            return False
        if (watched := self.watched.get(notice.cluster)) is None:
            return True
        if notice.outcome == BLOCKED_OUTCOME and notice.incident.endswith(f"/{OVERDUE_CAUSE}"):
            last = self.obstacles.last_backups.get(notice.cluster)
            return last is not None and last.ended > notice.at
        summary = self.summary
        return (
            summary.past is not None
            and notice.incident not in summary.incidents
            and watched.monitor.stock.is_readable
        )

    def tell(self, receiver: WebhookReceiver) -> None:
        try:
            receiver.send()
        finally:
            self.count_waiting()

    def count_waiting(self) -> None:
        self.board.tell("notices", (figure for each in self.receivers for figure in each.figures))

    def ping_deadman(self) -> None:
        if own := self.readiness.find_own_obstacle():
            raise Failed(f"the dead man's switch is left alone: {own.message}")
        if url := self.wiring.settings.inventory.notify.deadman:
            DeadMansSwitch(url, self.wiring.webhooks, self.wiring.secrets, self.silent_s).ping()

    def silent_s(self) -> float:
        return time.monotonic() - self.answered


def list_cluster_checks(
    monitor: ClusterMonitor, remedies: RemedyWatch | None, removal: RecordRemoval | None
) -> Iterator[PeriodicCheck]:
    """Yield the checks that are repeated for one cluster. The revision clocks of all are sampled together."""
    name = monitor.name
    yield PeriodicCheck(f"clock of {name}", monitor.tick, SAMPLE_EVERY_S, f"members of {name}")
    for stock in monitor.stocks:
        yield PeriodicCheck(
            f"catalogue of {stock.place}", stock.read, CATALOGUE_S, stock.store, spread=True, retry_s=RETRY_S
        )
        yield PeriodicCheck(f"what is hidden of {stock.place}", stock.hidden, HIDDEN_S, stock.store, spread=True)
    yield PeriodicCheck(
        f"credentials of {name}", monitor.expiries, CREDENTIALS_S, f"credentials of {name}", spread=True
    )
    if remedies:  # one target, so that surveys never take all threads
        yield PeriodicCheck(f"remedies of {name}", remedies.look, LOOK_S, "remedies")
    if removal:
        yield PeriodicCheck(f"old records of {name}", removal.remove_when_due, RECORDS_S, "old records")


def list_running_kinds(running: Iterable[OperationStatus]) -> list[tuple[str, str]]:
    """Return cluster and kind of each operation."""
    return [(each.found.cluster, each.found.kind) for each in running]


def measure_failing_steps(running: Iterable[OperationStatus]) -> Iterator[MetricSample]:
    """Yield metrics of steps that are being retried."""
    for each in running:
        for heard in each.heard:
            labels = (each.found.cluster, each.found.kind, heard.place)
            if heard.failure:
                yield MetricSample("quorate_step_attempt", (*labels, heard.kind or "timeout"), heard.attempt)
            if heard.next_at:
                yield MetricSample("quorate_step_next_attempt_timestamp_seconds", labels, heard.next_at)


def build_waiting_notices(running: Iterable[OperationStatus]) -> Iterator[Notification]:
    """Yield notifications about operations that wait for a person."""
    for each in running:
        found = each.found
        if each.hold:
            yield build_hold_notification(found.cluster, found.kind, found.operation, each.hold)
        if each.awaiting:
            yield build_approval_notification(found.cluster, found.kind, found.operation, found.began, each.awaiting)


def measure_schedules(
    found: Mapping[str, tuple[WantedSchedule | None, ScheduleStatus | None]],
) -> Iterator[MetricSample]:
    """Measure the backup schedules of the inventory. Drills and maintenance are measured from the records."""
    for want, now in found.values():
        if want and now and parse_schedule_task(want.id) == BACKUP_TASK:
            name = (want.cluster,)
            yield MetricSample("quorate_schedule_paused", name, float(now.paused))
            yield MetricSample("quorate_schedule_missed", name, now.missed)
            yield MetricSample("quorate_schedule_skipped", name, now.skipped)
            if now.next:
                yield MetricSample("quorate_schedule_next_run_timestamp_seconds", name, now.next)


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
        monitor.reload()
        readiness.active = True
        yield monitor
    finally:
        monitor.close()
        readiness.active, readiness.clusters = False, ()
