"""Notify of the two causes that have many symptoms: a cluster is out of service, or a store fails."""

import socket
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorate.common.advice import advise
from quorate.common.errors import Denied, Unreachable
from quorate.diagnosis.polled_outages import is_backup_since
from quorate.etcd.members import compute_quorum
from quorate.monitoring.incidents import (
    OF_OUTAGE,
    OF_SETBACK,
    Cause,
    Handling,
    choose_handling,
    format_incident,
    list_store_symptoms,
    name_symptom,
)
from quorate.monitoring.notification_messages import (
    BLOCKED_OUTCOME,
    OUTAGE_OUTCOMES,
    STORE_FAILING_S,
    STORE_OUTCOME,
    UNREACHABLE_OUTCOME,
    WENT_BACK_OUTCOME,
    Notification,
    build_lasting_notification,
)
from quorate.runbooks.table import get_abilities
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor, StoreMonitor
from worker.daemon.monitoring.cluster_watches import ClusterWatches
from worker.daemon.monitoring.periodic_checks import run_and_describe_failure
from worker.runtime.operation_status import OperationStatus

OUTAGE_CAUSE = "outage"
LOOK_WAIT_S = 30.0  # a symptom waits at most so long for the next poll and for the reads of the stores
ENDED_KEPT_S = 3600.0  # a run that began during a cause can fail after its end
CLUSTERS_NAMED = 5


@dataclass(slots=True)
class CauseWatch:
    """One thread calls `check_causes`, and those of the webhooks read its results."""

    watches: ClusterWatches
    notifications: tuple[Notification, ...] = ()
    present: Mapping[tuple[str, str], Cause] = field(default_factory=dict)  # by cluster and incident
    ended: Mapping[tuple[str, str], Cause] = field(default_factory=dict)  # the same, the last confirmed one
    incident_starts: Mapping[str, float] = field(default_factory=dict)
    excused_at: dict[str, float] = field(default_factory=dict)  # by cluster; only a later poll can prove an outage
    operations_query: threading.Thread | None = None
    queried_poll_at: float = 0.0
    started_at: float = field(default_factory=time.time)

    def check_causes(self, *, is_daemon_blocked: bool = False) -> bool:
        """Update the causes and their notifications. Tell whether there is a new notification."""
        now, monitors, causes = time.time(), self.watches.monitors, dict[tuple[str, str], Cause]()
        drafts = list(self._check_outages(monitors, causes, now))
        if not is_daemon_blocked:  # its own problem has a notification, and can make every store fail
            drafts += self._check_stores(monitors, causes, now)
        present = {key: continue_cause(self.present.get(key), each) for key, each in causes.items()}
        ended = {
            key: replace(each, until=now)
            for key, each in self.present.items()
            if each.is_confirmed and key not in present
        }
        self.ended = {key: each for key, each in self.ended.items() if now - each.until < ENDED_KEPT_S} | ended
        self.present = present
        self.incident_starts = {each.incident: self.incident_starts.get(each.incident, now) for each in drafts}
        known_ids = {each.id for each in self.notifications}
        self.notifications = tuple(
            build_lasting_notification(each, since=self.incident_starts[each.incident], now=now) for each in drafts
        )
        return any(each.id not in known_ids for each in self.notifications)

    def _check_outages(
        self, monitors: Sequence[ClusterMonitor], causes: dict[tuple[str, str], Cause], now: float
    ) -> Iterator[Notification]:
        troubled = [each for each in monitors if each.outages.seen_since]
        self._query_operations(troubled)
        is_cut_off, running = is_cut_off_from_all(monitors), self.watches.temporal.running
        announced = {
            each.name: status.run.kind for each in troubled for status in running if announces_outage(status, each)
        }
        for monitor in troubled:
            name, outage = monitor.name, monitor.outages.confirmed
            incident = format_incident(name, OUTAGE_CAUSE)
            symptoms = OF_SETBACK if outage and outage.outcome == WENT_BACK_OUTCOME else OF_OUTAGE
            causes[name, incident] = Cause(symptoms, now, is_confirmed=bool(outage) or name in announced)
            if get_abilities(announced.get(name, "")).recovers_cluster:
                monitor.outages.expect_new_cluster(monitor.statuses)
            if is_cut_off or name in announced:
                self.excused_at[name] = now
            elif outage and monitor.outages.polled_at > self.excused_at.get(name, 0.0):
                yield draft_notification(name, outage.outcome, outage.message, incident, "inspect")
        if is_cut_off and any(each.outages.confirmed and each.name not in announced for each in troubled):
            message = "Check the network of the daemon's machine first. The clusters may still serve their clients"
            incident = format_incident(socket.gethostname(), OUTAGE_CAUSE)
            yield draft_notification("", UNREACHABLE_OUTCOME, message, incident, "doctor")

    def _query_operations(self, troubled: Sequence[ClusterMonitor]) -> None:
        """Ask what runs while an outage is being confirmed. The alert does not wait for Temporal's answer."""
        polled_at = max((each.outages.polled_at for each in troubled if each.outages.is_undecided), default=0.0)
        if polled_at > self.queried_poll_at and not (self.operations_query and self.operations_query.is_alive()):
            query, self.queried_poll_at = self.watches.temporal.check_running_operations, polled_at
            self.operations_query = threading.Thread(target=run_and_describe_failure, args=(query,), daemon=True)
            self.operations_query.start()

    def _check_stores(
        self, monitors: Sequence[ClusterMonitor], causes: dict[tuple[str, str], Cause], now: float
    ) -> Iterator[Notification]:
        """Yield one notification for each failing store, however many clusters use it."""
        confirmed: dict[str, list[StoreMonitor]] = defaultdict(list)
        for store in (each for monitor in monitors for each in monitor.stores if each.problem):
            incident = format_store_incident(store.store_name)
            was_confirmed = (earlier := self.present.get((store.name, incident))) and earlier.is_confirmed
            if is_confirmed := bool(was_confirmed) or has_failed_long_enough(store):
                confirmed[store.store_name].append(store)
            kind = (store.error or Unreachable).kind
            symptoms = list_store_symptoms(kind, is_last_store=all(each.error for each in store.siblings))
            causes[store.name, incident] = Cause(symptoms, now, is_confirmed=is_confirmed)
        for store_name, stores in confirmed.items():
            is_shared = sum(store_name in each.cluster.backup.stores for each in monitors) > 1
            yield draft_store_notification(stores, is_shared=is_shared)

    def choose_handling(self, notification: Notification) -> Handling:
        """Decide about a notification that may be a symptom. It first waits until its causes were looked for."""
        watched, now = self.watches.by_name.get(notification.cluster), time.time()
        if watched is None or not name_symptom(notification):
            return Handling.SEND
        monitor, present = watched.monitor, self.present
        troubles = {format_store_incident(each.store_name): bool(each.problem) for each in monitor.stores}
        troubles[format_incident(monitor.name, OUTAGE_CAUSE)] = bool(monitor.outages.seen_since)
        causes = (known.get((monitor.name, each)) for each in troubles for known in (present, self.ended))
        handling = choose_handling(notification, filter(None, causes), now)
        if handling is not Handling.SEND or now - max(notification.at, self.started_at) > LOOK_WAIT_S:
            return handling
        if any(each.looked_at < notification.at for each in monitor.stores):
            if not notification.operation:  # the record of a run has requested them already
                self.watches.request_catalogues([monitor.name])
            return Handling.WAIT
        is_unchecked = any(is_wrong and (monitor.name, each) not in present for each, is_wrong in troubles.items())
        return Handling.WAIT if is_unchecked or monitor.outages.polled_at < notification.at else handling

    def is_resolved(self, notification: Notification) -> bool | None:
        """Tell whether the cause is over; None if the notification is about no cause of the present inventory."""
        monitors, incident = self.watches.monitors, notification.incident
        if incident in self.incident_starts:
            return False
        if notification.outcome in OUTAGE_OUTCOMES and not notification.cluster:
            return not monitors or any(each.answering_members for each in monitors)
        if notification.outcome in OUTAGE_OUTCOMES and (watched := self.watches.by_name.get(notification.cluster)):
            monitor, needs_backup = watched.monitor, notification.outcome == WENT_BACK_OUTCOME
            is_backed_up = is_backup_since(monitor.measured_backup, notification.at)
            is_known = notification.at > self.started_at  # an earlier daemon has not left its revisions
            return monitor.outages.is_working and (is_known or is_backed_up or not needs_backup)
        if notification.outcome not in {BLOCKED_OUTCOME, STORE_OUTCOME}:
            return None
        stores = [
            each for one in monitors for each in one.stores if format_store_incident(each.store_name) == incident
        ]
        return all(each.has_answered and not each.problem for each in stores) if stores else None


def continue_cause(earlier: Cause | None, cause: Cause) -> Cause:
    """Keep what a cause has explained so far, until it ends."""
    if earlier is None:
        return cause
    return Cause(
        earlier.symptoms | cause.symptoms, earlier.since, is_confirmed=earlier.is_confirmed or cause.is_confirmed
    )


def is_cut_off_from_all(monitors: Sequence[ClusterMonitor]) -> bool:
    return len(monitors) > 1 and not any(each.answering_members for each in monitors)


def announces_outage(status: OperationStatus, monitor: ClusterMonitor) -> bool:
    """Tell whether an operation has begun work that may stop the cluster. If it is held, it notifies by itself."""
    run, progress, members = status.run, status.progress, len(monitor.cluster.members)
    if run.cluster != monitor.name or status.is_closed or status.awaiting:
        return False
    if get_abilities(run.kind).runs_scenario:
        return progress is None or any(each.id.startswith("lay-") for each in progress.steps)
    keeps_serving = bool(run.runbook and run.runbook.serves) and members > compute_quorum(members)
    return run.changes_nodes and not keeps_serving and not (progress and progress.phase in {"planning", "approval"})


def format_store_incident(store: str) -> str:
    return format_incident("_stores", store)


def has_failed_long_enough(store: StoreMonitor) -> bool:
    """A refusal counts at once, because no retry helps against it."""
    if store.error:
        return not store.error.retryable or time.monotonic() - store.failing_since >= STORE_FAILING_S
    return store.own_gap is not None and store.looked_at - store.own_gap.since >= STORE_FAILING_S


def draft_notification(cluster: str, outcome: str, why: str, incident: str, command: str) -> Notification:
    advice = advise(command, *filter(None, [cluster]))
    return Notification("", 0.0, cluster, "", "monitor", outcome, why, command=str(advice), incident=incident)


def draft_store_notification(stores: Sequence[StoreMonitor], *, is_shared: bool) -> Notification:
    """`stores` are the monitors of one store, each of another cluster."""
    blocked = [each.name for each in stores if all(sibling.error for sibling in each.siblings)]
    first = next((each for each in stores if each.name in blocked), stores[0])
    state = "cannot be read" if first.error else "does not take all that is written to it"
    state = "refuses access" if isinstance(first.error, Denied) else state
    names = ", ".join(blocked[:CLUSTERS_NAMED]) + " and others" * (len(blocked) > CLUSTERS_NAMED)
    effect = f"No backup of {names} is possible" if blocked else "Backups go to the other stores meanwhile"
    return replace(
        draft_notification(
            first.name,
            BLOCKED_OUTCOME if blocked else STORE_OUTCOME,
            f"{effect}. {first.problem}",
            format_store_incident(first.store_name),
            "doctor",
        ),
        cluster="" if is_shared else first.name,
        kind="backup",
        event=f"the store {first.store_name} {state}",
    )
