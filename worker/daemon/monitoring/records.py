"""Summarize the records of operations for metrics and notifications, and remove the old ones of routine runs."""

import math
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice

import structlog

from quorate.common.errors import Missing, QuorateError
from quorate.drill.coverage import DrillRun, list_drill_coverage, sample_drill_coverage, select_drill_runs
from quorate.engine.operation_records import read_record
from quorate.engine.record_layout import OUTCOME_KEY, get_record_directory
from quorate.inventory.models import Inventory
from quorate.monitoring.incidents import trace_incidents
from quorate.monitoring.metrics import (
    MetricSample,
    RunOutcome,
    sample_failed_backups,
    sample_runs,
)
from quorate.monitoring.notification_messages import (
    Notification,
    build_run_notifications,
)
from quorate.monitoring.record_retention import find_needed_records, is_routine_before
from quorate.ports import ObjectStore
from quorate.runbooks.table import get_abilities, get_operation_abilities
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.metrics_server import MetricBoard
from worker.daemon.monitoring.pacing import get_pacing
from worker.daemon.monitoring.webhook_delivery import (
    GIVE_UP_AFTER_S,
)
from worker.inventory_file import Settings
from worker.service.records.operation_history import FinishedOperation, OperationHistory, measure_audit
from worker.state.daemon_notes import RunCounts, read_removed_counts

# Summarize the records for metrics and notifications. A new record costs only the summary of its own cluster.


@dataclass(frozen=True, slots=True)
class ClusterRecords:
    """The summary of the records of one cluster."""

    runs: tuple[RunOutcome, ...] = ()  # the oldest first
    samples: tuple[MetricSample, ...] = ()
    notifications: tuple[Notification, ...] = ()
    open_incidents: frozenset[str] = frozenset()
    drills: tuple[DrillRun, ...] = ()
    last_backup: RunOutcome | None = None
    last_failed_backup: RunOutcome | None = None


@dataclass(frozen=True, slots=True)
class RecordSummary:
    """The summary of `operations`. It also has the clusters that have left the inventory."""

    operations: Mapping[str, FinishedOperation] | None = None  # by id; None before the first read
    inventory: Inventory | None = None
    clusters: Mapping[str, ClusterRecords] = field(default_factory=dict)
    changed_clusters: frozenset[str] = frozenset()  # those with a new outcome since the summary before

    def get_cluster(self, name: str) -> ClusterRecords:
        return self.clusters.get(name) or ClusterRecords()


@dataclass(slots=True)
class RecordWatch:
    """Keeps the summary of the records in the state directory, and publishes their metrics."""

    history: OperationHistory
    board: MetricBoard
    fleet: FleetWatch
    summary: RecordSummary = field(default_factory=RecordSummary)

    def list_runs(self) -> Iterator[RunOutcome]:
        return (run for each in self.summary.clusters.values() for run in each.runs)

    def get_runs(self, cluster: str) -> tuple[RunOutcome, ...]:
        return self.summary.get_cluster(cluster).runs

    def read_changes(self, settings: Settings) -> RecordSummary | None:
        """Return the new summary; None if neither a record nor the inventory has changed."""
        with self.history.lock:  # a record that is being removed is counted once
            operations = self.history.read_operations()
            if operations is self.summary.operations and settings.inventory is self.summary.inventory:
                return None
            summary = update_summary(self.summary, operations, settings)
            self.board.publish("runs", (sample for each in summary.clusters.values() for sample in each.samples))
            self.board.publish("audit", measure_audit(operations))
            self.summary = summary
            return summary

    def publish_ages(self, settings: Settings, last_attempts: Mapping[str, float]) -> None:
        """Publish what can change without a new record. `last_attempts` has the time of each newest manifest."""
        records = self.summary.clusters.values()
        failures = (each.last_failed_backup for each in records if each.last_failed_backup)
        self.board.publish("attempts", sample_failed_backups(failures, last_attempts))
        drills = (drill for each in records for drill in each.drills)
        coverage = list_drill_coverage(settings.inventory, drills, datetime.now(UTC))
        self.board.publish("drills", sample_drill_coverage(coverage))
        self.fleet.record_history(self.summary.operations or {}, coverage)


def update_summary(
    summary: RecordSummary, operations: Mapping[str, FinishedOperation], settings: Settings
) -> RecordSummary:
    """Summarize the clusters whose records have changed, or all of them after a change of the inventory."""
    before, inventory = summary.operations or {}, settings.inventory
    outdated = {name: each for name, each in before.items() if operations.get(name) is not each}
    new_runs: dict[str, list[RunOutcome]] = defaultdict(list)
    for run in (run for name, each in operations.items() if before.get(name) is not each for run in each.runs):
        new_runs[run.cluster].append(run)
    removed: dict[str, RunCounts] = defaultdict(RunCounts)
    for labels, count in read_removed_counts(settings.state).items():
        removed[labels[0]][labels] = count
    names = {*new_runs, *(run.cluster for each in outdated.values() for run in each.runs)}
    if inventory is not summary.inventory:
        names |= {*inventory.clusters, *summary.clusters, *removed}
    clusters = dict(summary.clusters)
    for name in sorted(names):
        kept_runs = [run for run in summary.get_cluster(name).runs if run.operation not in outdated]
        clusters[name] = summarize_cluster(name, kept_runs + new_runs.get(name, []), removed[name], inventory)
    return RecordSummary(operations, inventory, clusters, frozenset(new_runs if summary.inventory else ()))


def summarize_cluster(name: str, runs: list[RunOutcome], removed: RunCounts, inventory: Inventory) -> ClusterRecords:
    runs, now = sorted(runs, key=lambda run: run.began), time.time()
    store_counts = {name: len(inventory.clusters[name].backup.stores)} if name in inventory.clusters else {}
    incidents = trace_incidents(runs, store_counts)
    recent_runs = [
        run for run in runs if now - run.ended < GIVE_UP_AFTER_S and run.operation not in incidents.repetitions
    ]
    backups = [run for run in reversed(runs) if get_abilities(run.kind).stores_backup]
    return ClusterRecords(
        tuple(runs),
        samples=tuple(sample_runs(runs, store_counts, removed, get_pacing(inventory).kinds_with_zeros)),
        notifications=tuple(build_run_notifications(recent_runs, incidents.by_operation)),
        open_incidents=incidents.open,
        drills=tuple(select_drill_runs(runs)),
        last_backup=next(iter(backups), None),
        last_failed_backup=next((run for run in backups if run.result == "failed"), None),
    )


# Remove old records of routine runs from the state directory and the stores, if `records.keep_routine` is set.
#
# This is no operation, because an operation would leave records of its own. The id of a record decides, so the
# records that a lost machine has left in a store are removed too.

RECORDS_AT_ONCE = 2000  # after this many, the setting is read again
log = structlog.get_logger("quorate.daemon")


@dataclass(slots=True)
class RecordRemoval:
    """Removes the expired records of one cluster."""

    monitor: ClusterMonitor
    history: OperationHistory
    clock: Callable[[], float] = time.time
    finished_at: float = -math.inf  # monotonic time of the last pass that left nothing for later
    error: QuorateError | None = None  # of that pass; the check fails with it until the next one

    def remove_when_due(self) -> None:
        """Remove once an hour (less often in a large fleet), and only while it is known which backups exist."""
        inventory = self.monitor.wiring.settings.inventory
        retention, every_s = inventory.records, get_pacing(inventory).record_removal_s
        has_all_indexes = self.monitor.primary_store.is_readable and all(
            store.has_answered for store in self.monitor.stores
        )
        if retention and has_all_indexes and time.monotonic() - self.finished_at >= every_s:
            self.finished_at, self.error = time.monotonic(), None
            if self.remove_before(self.clock() - retention.keep_routine) >= RECORDS_AT_ONCE:
                self.finished_at = -math.inf
        if self.error:
            raise self.error.with_traceback(None)

    def remove_before(self, cutoff: float) -> int:
        """Remove records from the state directory and every store. Return the largest count of one place.

        A store that refuses keeps its copies and delays no other.
        """
        cluster, operations = self.monitor.name, self.history.read_operations()
        runs = [run for each in operations.values() for run in each.runs if run.cluster == cluster]
        indexes = [store.read_index() for store in self.monitor.stores if store.has_answered]
        needed = find_needed_records(runs, indexes) | {name for name, each in operations.items() if each.broken}
        expired = sorted({run.operation for run in runs if is_routine_before(run.operation, cutoff)} - needed)
        counts = {"the state directory": self.history.remove_records(expired[:RECORDS_AT_ONCE])}
        for store in self.monitor.stores:
            try:
                counts[store.store_name] = remove_stored_records(store.object_store, cluster, cutoff, needed)
            except QuorateError as error:
                self.error = error
        if any(counts.values()):
            log.info("old records were removed", cluster=cluster, counts=counts)
        return max(counts.values())


def remove_stored_records(store: ObjectStore, cluster: str, cutoff: float, needed: Collection[str]) -> int:
    """Remove expired records from one store, also those that another machine has written."""
    keys: dict[str, list[str]] = defaultdict(list)
    for entry in store.ls(get_record_directory(cluster, "")):
        keys[entry.key.split("/")[2]].append(entry.key)
    expired = (
        keys[operation]
        for operation in keys
        if is_routine_before(operation, cutoff)
        and operation not in needed
        and not (get_operation_abilities(operation).proves_backup and has_restored(store, keys[operation]))
    )
    batch = tuple(islice(expired, RECORDS_AT_ONCE))
    for record in batch:
        for key in record:
            with suppress(Missing):
                store.remove(key)
    return len(batch)


def has_restored(store: ObjectStore, keys: Collection[str]) -> bool:
    """Return whether a proof has restored a backup. One whose outcome cannot be read is assumed to have."""
    outcomes = [read_record(store, key) for key in keys if OUTCOME_KEY.search(key)]
    return any(not each or each.get("snapshot") for each in outcomes)
