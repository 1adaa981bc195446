"""Summarize the records for metrics and notifications. A new record costs only the summary of its own cluster."""

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorate.drill.coverage import DrillRun, select_drill_runs
from quorate.inventory.models import Inventory
from quorate.monitoring.incidents import trace_incidents
from quorate.monitoring.metrics import MetricSample, RunOutcome, list_kinds_with_zeros, sample_runs
from quorate.monitoring.notifications import Notification, build_run_notifications
from worker.daemon.monitoring.webhook_notifications import GIVE_UP_AFTER_S
from worker.inventory_file import Settings
from worker.service.records.operation_history import FinishedOperation
from worker.state.removed_records import RunCounts, read_removed_counts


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

    def list_runs(self) -> Iterator[RunOutcome]:
        return (run for each in self.clusters.values() for run in each.runs)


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
    recent_runs = [run for run in runs if now - run.ended < GIVE_UP_AFTER_S]
    backups = [run for run in reversed(runs) if run.kind == "backup"]
    return ClusterRecords(
        tuple(runs),
        samples=tuple(sample_runs(runs, store_counts, removed, list_kinds_with_zeros(len(inventory.clusters)))),
        notifications=tuple(build_run_notifications(recent_runs, incidents.by_operation)),
        open_incidents=incidents.open,
        drills=tuple(select_drill_runs(runs)),
        last_backup=next(iter(backups), None),
        last_failed_backup=next((run for run in backups if run.result == "failed"), None),
    )
