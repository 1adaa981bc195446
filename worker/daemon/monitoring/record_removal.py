"""Remove old records of routine runs from the state directory and the stores, if `records.keep_routine` is set.

This is no operation, because an operation would leave records of its own. The id of a record decides, so the records
that a lost machine has left in a store are removed too.
"""

import math
import time
from collections import defaultdict
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

import structlog

from quorate.engine.operation_records import read_record
from quorate.engine.record_layout import OUTCOME_KEY, get_record_directory
from quorate.errors import Missing, QuorateError
from quorate.monitoring.record_retention import find_needed_records, is_routine_before
from quorate.ports import ObjectStore
from quorate.runbook_table import get_operation_abilities
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.pacing import get_pacing
from worker.service.records.operation_history import OperationHistory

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
