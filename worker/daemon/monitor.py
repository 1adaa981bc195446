"""Background monitoring: threads that poll clusters, stores and records and update the metrics.

They change nothing.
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

from quorate.drill.coverage import list_drill_coverage, sample_drill_coverage
from quorate.drill.coverage import select_drill_runs as drilled
from quorate.errors import Failed, Unreachable
from quorate.etcd.revision_clock import SAMPLE_EVERY_S
from quorate.monitoring.metrics import (
    MetricSample,
    RunOutcome,
    sample_active_operations,
    sample_failed_backups,
    sample_runs,
)
from quorate.monitoring.notifications import (
    Notification,
    build_approval_notification,
    build_hold_notification,
    build_run_notifications,
)
from quorate.schedule.temporal_names import BACKUP_TASK, parse_schedule_task
from worker.daemon.cluster_monitor import ClusterMonitor, build_cluster_monitor
from worker.daemon.left_out_watch import LeftOutWatch
from worker.daemon.metrics_server import LastCatalogueFigures, MetricBoard
from worker.daemon.operation_history import OperationHistory, measure_audit
from worker.daemon.periodic_checks import CheckPool, PeriodicCheck, run_and_describe_failure, start_thread
from worker.daemon.remedy_watch import LOOK_S, RemedyWatch, ServerOperations
from worker.daemon.schedule_status import ScheduleStatus, survey_schedules
from worker.daemon.wanted_schedules import WantedSchedule
from worker.daemon.webhook_notifications import DeadMansSwitch, NotificationOutbox, WebhookReceiver
from worker.runtime.concurrent_queries import ask_few_at_once
from worker.runtime.operations_client import OperationsClient, OperationStatus, get_version
from worker.runtime.wiring import Wiring

LEFT_OUT_S = 1.0
CATALOGUE_S = 60.0
HIDDEN_S = 600.0  # the store has to list every version for it
RECORDS_S = 15.0
ACTIVE_S = 10.0
SCHEDULES_S = 30.0
CREDENTIALS_S = 3600.0
NOTICES_S = 5.0
PING_S = 60.0
ANSWER_S = 30.0
T = TypeVar("T")
log = structlog.get_logger("quorate.eyes")


@dataclass(slots=True)
class DaemonMonitor:
    """All checks of one daemon."""

    wiring: Wiring
    operations: OperationsClient
    loop: asyncio.AbstractEventLoop
    board: MetricBoard = field(default_factory=MetricBoard)
    clusters: tuple[ClusterMonitor, ...] = ()
    left_out: tuple[LeftOutWatch, ...] = ()
    remedies: tuple[RemedyWatch, ...] = ()
    receivers: tuple[WebhookReceiver, ...] = ()
    past: OperationHistory = field(init=False)
    runs: tuple[RunOutcome, ...] = ()
    holds: tuple[Notification, ...] = ()
    answered: float = field(default_factory=time.monotonic)  # time of Temporal's last answer

    def __post_init__(self) -> None:
        settings = self.wiring.settings
        outbox = NotificationOutbox(settings.state / "notices.json")
        self.receivers = tuple(
            WebhookReceiver(each, self.wiring.webhooks, self.wiring.secrets, outbox, self.notices)
            for each in settings.inventory.notify.webhooks
        )
        self.past = OperationHistory(settings.operations)
        kept = LastCatalogueFigures(settings.state / "figures.json")
        self.clusters = tuple(
            build_cluster_monitor(self.wiring, self.board, kept, name, cluster)
            for name, cluster in settings.inventory.clusters.items()
        )
        self.left_out = tuple(
            LeftOutWatch(self.wiring, self.board, each.name, each.cluster) for each in self.clusters
        )
        server = ServerOperations(self.operations, self.asked, lambda: self.runs)
        watches = (RemedyWatch(self.wiring, server, each.name, each.get_statuses) for each in self.clusters)
        self.remedies = tuple(each for each in watches if each.is_needed)
        self.board.tell("build", [MetricSample("quorate_build_info", (get_version(),), 1.0)])

    @property
    def looks(self) -> Iterator[tuple[str, Callable[[], None], float]]:
        """Yield the checks that have a thread of their own: name, function, interval."""
        yield "left-out nodes", self.look_at_left_out, LEFT_OUT_S
        yield "records", self.records, RECORDS_S
        yield "operations", self.active, ACTIVE_S
        yield "schedules", self.scheduled, SCHEDULES_S
        for receiver in self.receivers:
            yield f"webhook {receiver.name}", partial(self.tell, receiver), NOTICES_S
        if url := self.wiring.settings.inventory.notify.deadman:
            yield (
                "dead man's switch",
                DeadMansSwitch(url, self.wiring.webhooks, self.wiring.secrets, self.silent_s).ping,
                PING_S,
            )

    @property
    def cluster_checks(self) -> Iterator[PeriodicCheck]:
        """Yield all checks that are repeated for each cluster.

        The revision clocks are sampled and written together.
        """
        for each in self.clusters:
            yield PeriodicCheck(f"clock of {each.name}", each.tick, SAMPLE_EVERY_S, f"members of {each.name}")
            for stock in each.stocks:
                yield PeriodicCheck(f"catalogue of {stock.place}", stock.read, CATALOGUE_S, stock.store, spread=True)
                yield PeriodicCheck(
                    f"what is hidden of {stock.place}", stock.hidden, HIDDEN_S, stock.store, spread=True
                )
            own = f"credentials of {each.name}"
            yield PeriodicCheck(own, each.expiries, CREDENTIALS_S, own, spread=True)
        for watch in self.remedies:  # one target, so that surveys never take all threads
            yield PeriodicCheck(f"remedies of {watch.name}", watch.look, LOOK_S, "remedies")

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

    def begin(self) -> None:
        """Load figures that are available locally before the metrics port opens. Old records are read later."""
        looks: list[tuple[str, Callable[[], None]]] = [(each.name, each.begin) for each in self.clusters]
        looks += [(each.name, partial(self.count, each)) for each in self.receivers]
        for name, look in looks:
            if failure := run_and_describe_failure(look):
                log.warning("failing", what=name, error=failure)

    def records(self) -> None:
        past = self.past.look()
        self.runs = runs = tuple(run for told in past.values() for run in told.runs)
        attempted = {each.name: each.stock.attempted for each in self.clusters}
        self.board.tell("runs", (*sample_runs(runs, attempted), *sample_failed_backups(runs, attempted)))
        self.board.tell("audit", measure_audit(past))
        held = list_drill_coverage(self.wiring.settings.inventory, drilled(runs), datetime.now(UTC))
        self.board.tell("drills", sample_drill_coverage(held))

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
        self.board.tell("schedules", measure_schedules(found))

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
        """Yield all notifications that the records call for."""
        yield from build_run_notifications(self.runs)
        yield from self.holds
        for watch in self.remedies:
            yield from watch.notices

    def tell(self, receiver: WebhookReceiver) -> None:
        try:
            receiver.send()
        finally:
            self.count(receiver)

    def count(self, receiver: WebhookReceiver) -> None:
        self.board.tell(f"notices for {receiver.name}", receiver.figures)

    def silent_s(self) -> float:
        return time.monotonic() - self.answered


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
def start_monitor(wiring: Wiring, operations: OperationsClient) -> Iterator[DaemonMonitor]:
    """Start all checks.

    Those that concern every cluster have threads of their own, so that a slow cluster or store does not delay them.
    """
    closed = threading.Event()
    eyes = DaemonMonitor(wiring, operations, asyncio.get_running_loop())
    eyes.begin()
    pool = CheckPool(tuple(eyes.cluster_checks))
    pool.start()
    for look in eyes.looks:
        start_thread(PeriodicCheck(*look), closed)
    try:
        yield eyes
    finally:
        closed.set()
        pool.close()
