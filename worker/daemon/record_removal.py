"""Remove old records of routine runs from the state directory and the stores, if `records.keep_routine` is set."""

import math
import time
from collections import defaultdict
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

import structlog

from quorate.engine.operation_records import OUTCOME_KEY, get_record_directory, read_record
from quorate.errors import Missing, QuorateError
from quorate.monitoring.record_retention import find_needed_records, is_routine_before
from quorate.ports import ObjectStore
from worker.daemon.cluster_monitor import ClusterMonitor
from worker.service.operation_history import OperationHistory

REMOVE_EVERY_S = 3600.0
RECORDS_AT_ONCE = 2000  # then the inventory is looked at again
log = structlog.get_logger("quorate.daemon")


@dataclass(slots=True)
class RecordRemoval:
    """The removal for one cluster."""

    monitor: ClusterMonitor
    history: OperationHistory
    now: Callable[[], float] = time.time
    finished: float = -math.inf  # monotonic time of the last pass that left nothing for later
    error: QuorateError | None = None  # of that pass; the check fails with it until the next one

    def remove_when_due(self) -> None:
        """Remove once an hour, and only while it is known which backups exist."""
        records = self.monitor.wiring.settings.inventory.records
        is_known = self.monitor.stock.is_readable and all(stock.index for stock in self.monitor.stocks)
        if records and is_known and time.monotonic() - self.finished >= REMOVE_EVERY_S:
            self.finished, self.error = time.monotonic(), None
            if self.remove_before(self.now() - records.keep_routine) >= RECORDS_AT_ONCE:
                self.finished = -math.inf
        if self.error:
            raise self.error.with_traceback(None)

    def remove_before(self, cutoff: float) -> int:
        """Remove here and in every store, and return the largest number removed in one place.

        A store that refuses keeps its copies and delays no other.
        """
        cluster, past = self.monitor.name, self.history.look()
        runs = [run for each in past.values() for run in each.runs if run.cluster == cluster]
        indexes = [stock.index for stock in self.monitor.stocks if stock.index]
        needed = find_needed_records(runs, indexes) | {name for name, each in past.items() if each.broken}
        expired = sorted({run.operation for run in runs if is_routine_before(run.operation, cutoff)} - needed)
        counts = {"the state directory": self.history.remove(expired[:RECORDS_AT_ONCE])}
        for stock in self.monitor.stocks:
            try:
                counts[stock.store] = remove_stored_records(stock.there, cluster, cutoff, needed)
            except QuorateError as error:
                self.error = error
        if any(counts.values()):
            log.info("old records were removed", cluster=cluster, counts=counts)
        return max(counts.values())


def remove_stored_records(store: ObjectStore, cluster: str, cutoff: float, needed: Collection[str]) -> int:
    """Remove expired records from one store, also those that another machine has written."""
    keys: dict[str, list[str]] = defaultdict(list)
    for each in store.ls(get_record_directory(cluster, "")):
        keys[each.key.split("/")[2]].append(each.key)
    expired = (
        keys[operation]
        for operation in keys
        if is_routine_before(operation, cutoff)
        and operation not in needed
        and not (operation.startswith("prove-") and has_restored(store, keys[operation]))
    )
    chosen = tuple(islice(expired, RECORDS_AT_ONCE))
    for record in chosen:
        for key in record:
            with suppress(Missing):
                store.remove(key)
    return len(chosen)


def has_restored(store: ObjectStore, keys: Collection[str]) -> bool:
    """Return whether a proof has restored a backup. One whose outcome cannot be read is assumed to have."""
    outcomes = [read_record(store, key) for key in keys if OUTCOME_KEY.search(key)]
    return any(not each or each.get("snapshot") for each in outcomes)
