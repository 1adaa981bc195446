"""Notify about what was still starting at the end of an operation, and has not started since."""

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.comparison.descriptions import describe_difference
from quorate.comparison.regressions import Difference, Verdict
from quorate.diagnosis.context import DiagnosisContext
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notifications import WHY_MAX, WORSE_OUTCOME, Notification
from quorate.runbook import Lock
from quorate.runbook_table import get_lock
from worker.runtime.open_regressions import START_S, close_mended, select_due
from worker.state.regression_records import OpenRegression, RegressionRecords

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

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
