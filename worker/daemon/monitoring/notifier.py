"""Decide what the webhooks are told: collect the notifications of all watches, and say when an incident is over."""

import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial

from quorate.cluster.comparison.regressions import Difference, Verdict, describe_difference
from quorate.common.errors import Failed
from quorate.diagnosis.context import DiagnosisContext
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.metrics import MetricSample, RunOutcome
from quorate.monitoring.notification_messages import (
    BLOCKED_OUTCOME,
    EXPIRING_OUTCOME,
    NOT_IN_FORCE_OUTCOME,
    OVERDUE_CAUSE,
    WHY_MAX,
    WORSE_OUTCOME,
    Notification,
)
from quorate.runbooks.row import Lock
from quorate.runbooks.table import get_lock
from worker.daemon.monitoring.cause_watch import CauseWatch
from worker.daemon.monitoring.cluster_watches import ClusterWatches
from worker.daemon.monitoring.metrics_server import MetricBoard
from worker.daemon.monitoring.obstacle_watch import ObstacleWatch
from worker.daemon.monitoring.pacing import Pacing
from worker.daemon.monitoring.periodic_checks import PeriodicCheck, run_and_describe_failure
from worker.daemon.monitoring.webhook_delivery import (
    OUTBOX_FILE,
    DeadMansSwitch,
    NotificationOutbox,
    WebhookReceiver,
)
from worker.inventory_file import Settings
from worker.runtime.inventory_status import read_inventory_status
from worker.runtime.left_by_operations import START_S, close_mended, select_due
from worker.runtime.wiring import Wiring
from worker.state.recorded_facts import OpenRegression, RegressionRecords

EDITING_S = 60.0  # the person who edits the file may correct it, or run `quorate reload`


class Notifier:
    """The webhooks and the dead man's switch of the inventory in force."""

    def __init__(
        self, wiring: Wiring, board: MetricBoard, clusters: ClusterWatches, obstacles: ObstacleWatch
    ) -> None:
        self.wiring, self.board, self.clusters, self.obstacles = wiring, board, clusters, obstacles
        self.records, self.temporal, self.readiness = clusters.records, clusters.temporal, obstacles.readiness
        self.outbox = NotificationOutbox(wiring.settings.state / OUTBOX_FILE)
        self.causes = CauseWatch(clusters)
        self.late_starts = LateStartWatch(wiring, self.records.list_runs)
        self.inventory_notice = InventoryNotice()
        self.receivers: tuple[WebhookReceiver, ...] = ()

    def build_receivers(self) -> None:
        """Follow the inventory. Unchanged webhooks keep their state."""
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
                self.causes.choose_handling,
                lambda: self.wiring.settings.console_url,
            )
            for each in dict.fromkeys(self.wiring.settings.inventory.notify.webhooks)
        )
        self._publish_pending_counts()

    def list_checks(self, pacing: Pacing) -> Iterator[PeriodicCheck]:
        if self.receivers:
            yield PeriodicCheck("causes", self.check_causes, pacing.causes_s)
            yield PeriodicCheck("late starts", self.late_starts.check_recent_operations, pacing.late_starts_s)
        for receiver in self.receivers:
            yield PeriodicCheck(
                f"webhook {receiver.name}", partial(self.send_notifications, receiver), pacing.notifications_s
            )
        if self.wiring.settings.inventory.notify.deadman:
            yield PeriodicCheck("dead man's switch", self.ping_deadman, pacing.deadman_s)

    def check_causes(self) -> None:
        """Send a new cause at once, also to a webhook that pauses. Its own check repeats and logs a failure."""
        if self.causes.check_causes(is_daemon_blocked=bool(self.readiness.find_own_obstacle())):
            for receiver in self.receivers:
                send, receiver.retry_at = partial(self.send_notifications, receiver), 0.0
                threading.Thread(target=run_and_describe_failure, args=(send,), daemon=True).start()

    def list_notifications(self) -> Iterator[Notification]:
        """Yield all notifications that the records and the present state call for."""
        yield from self.causes.notifications
        for records in self.records.summary.clusters.values():
            yield from records.notifications
        yield from self.obstacles.notifications
        yield from self.inventory_notice.notifications
        yield from self.late_starts.notifications.values()
        yield from self.temporal.waiting_notifications
        for cluster in self.clusters.by_name.values():
            yield from cluster.remedies.notices if cluster.remedies else ()
            yield from cluster.credentials.notifications or ()

    def is_resolved(self, notification: Notification) -> bool:
        """Return whether the checks have shown that the notification's incident is over."""
        self.readiness.stop_if_state_replaced()  # without its records, every incident would seem to be over
        if notification.outcome == NOT_IN_FORCE_OUTCOME and not notification.operation:
            return self.inventory_notice.differs_since is None
        if (is_over := self.causes.is_resolved(notification)) is not None:
            return is_over
        if notification.incident in self.obstacles.incident_starts or self.readiness.find_own_obstacle():
            return False
        watched_cluster = self.clusters.by_name.get(notification.cluster)
        if watched_cluster is None or notification.outcome == EXPIRING_OUTCOME:
            return watched_cluster is None or watched_cluster.credentials.notifications == ()
        if notification.outcome == BLOCKED_OUTCOME and notification.incident.endswith(f"/{OVERDUE_CAUSE}"):
            last_backup = self.obstacles.last_backups.get(notification.cluster)
            return last_backup is not None and last_backup.ended > notification.at
        summary = self.records.summary
        return (
            summary.operations is not None
            and notification.incident not in summary.get_cluster(notification.cluster).open_incidents
            and any(each.is_readable for each in watched_cluster.monitor.stores)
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
            DeadMansSwitch(url, self.wiring.webhooks, self.wiring.secrets, self.temporal.measure_silence_s).ping()


@dataclass(slots=True)
class InventoryNotice:
    """Notifies when the inventory in force has differed from its file for EDITING_S."""

    differs_since: float | None = None  # when the difference was first seen
    notifications: tuple[Notification, ...] = ()

    def check_inventory(self, settings: Settings, now: float) -> tuple[MetricSample, ...]:
        """Update the notifications, and return whether the file is in force."""
        status = read_inventory_status(settings.state)
        problem = status.problem if status else ""
        self.differs_since = (self.differs_since or now) if problem else None
        self.notifications = ()
        if self.differs_since and now - self.differs_since >= EDITING_S:
            incident = format_incident(socket.gethostname(), "inventory")
            notification = Notification(
                f"{incident}/{self.differs_since:.0f}",
                self.differs_since,
                "",
                "",
                "reload",
                NOT_IN_FORCE_OUTCOME,
                problem[:WHY_MAX],
                command=str(settings.advise("reload")),
                incident=incident,
            )
            self.notifications = (notification,)
        return (MetricSample("quorate_inventory_in_force", (), float(not problem)),)


# Notify about what was still starting at the end of an operation, and has not started since.

WATCHED_S = 3600.0  # after an operation; what fails later need not be its fault


@dataclass(slots=True)
class LateStartWatch:
    """Checks whether what was still starting at the end of a recent operation has started.

    It surveys a cluster only while something is open. Each operation gets at most one notification.
    """

    wiring: Wiring
    list_runs: Callable[[], Iterable[RunOutcome]]
    notifications: dict[str, Notification] = field(default_factory=dict)  # by operation

    def check_recent_operations(self) -> None:
        settings, now = self.wiring.settings, time.time()
        records = RegressionRecords(settings.operations, settings.state)
        recent_runs = [run for run in self.list_runs() if START_S < now - run.ended < WATCHED_S]
        notifications = {
            run.operation: self.notifications[run.operation]
            for run in recent_runs
            if run.operation in self.notifications
        }
        for run in recent_runs:
            if run.operation in notifications or get_lock(run.kind) is not Lock.NODES:
                continue
            starting = tuple(each for each in records.list_open_of_operation(run.operation) if each.starting)
            if starting and run.cluster in settings.inventory.clusters:
                notifications |= {each.operation: each for each in self._review_operation(records, run, starting)}
        self.notifications = notifications

    def _review_operation(
        self, records: RegressionRecords, run: RunOutcome, starting: tuple[OpenRegression, ...]
    ) -> Iterator[Notification]:
        cluster, store = self.wiring.settings.get_cluster(run.cluster), self.wiring.settings.get_store(run.cluster)
        state = self.wiring.surveyor.survey(run.cluster, cluster, store)
        context = DiagnosisContext(run.cluster, cluster, state, datetime.now(UTC))
        if state.has_quorum and not (context.claim or context.frozen):
            unmended = close_mended(self.wiring.observer, records, context, select_due(starting, context))
            yield from build_late_start_notification(context, run, unmended.values())


def build_late_start_notification(
    context: DiagnosisContext, run: RunOutcome, differences: Iterable[Difference]
) -> Iterator[Notification]:
    """Build one notification for everything that certainly does not work; none if there is no such thing."""
    certain = (each for each in differences if each.verdict is not Verdict.UNKNOWN)
    if regressions := [describe_difference(context.name, context.settings, each) for each in certain]:
        reason = "; ".join(each.message for each in regressions)[:WHY_MAX]
        yield Notification(
            f"{run.operation}/{run.file}/not-started",
            run.ended + START_S,
            run.cluster,
            run.operation,
            run.kind,
            WORSE_OUTCOME,
            reason,
            command=regressions[0].next,
        )
