"""Notify about what was still starting at the end of an operation, and has not started since."""

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.comparison.descriptions import describe_difference
from quorate.comparison.regressions import Difference, Verdict
from quorate.diagnosis.context import DiagnosisContext
from quorate.engine.runbook import Lock, get_lock
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notifications import WHY_MAX, WORSE_OUTCOME, Notification
from worker.runtime.open_regressions import START_S, build_observer, close_mended, select_due
from worker.state.regression_records import OpenRegression, RegressionRecords

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

WATCHED_S = 3600.0  # after an operation; what fails later need not be its fault


@dataclass(slots=True)
class LateStartWatch:
    """Looks at a cluster only while a recent operation has something open. Each operation is notified once."""

    wiring: "Wiring"
    list_runs: Callable[[], Iterable[RunOutcome]]
    notices: dict[str, Notification] = field(default_factory=dict)  # by operation

    def look(self) -> None:
        settings, now = self.wiring.settings, time.time()
        records = RegressionRecords(settings.operations, settings.state)
        recent = [run for run in self.list_runs() if START_S < now - run.ended < WATCHED_S]
        notices = {run.operation: self.notices[run.operation] for run in recent if run.operation in self.notices}
        for run in recent:
            if run.operation in notices or get_lock(run.kind) is not Lock.NODES:
                continue
            starting = tuple(each for each in records.list_open_of(run.operation) if each.starting)
            if starting and run.cluster in settings.inventory.clusters:
                notices |= {each.operation: each for each in self._review(records, run, starting)}
        self.notices = notices

    def _review(
        self, records: RegressionRecords, run: RunOutcome, starting: tuple[OpenRegression, ...]
    ) -> Iterator[Notification]:
        cluster, store = self.wiring.settings.cluster(run.cluster), self.wiring.settings.store(run.cluster)
        seen = self.wiring.surveyor.survey(run.cluster, cluster, store)
        case = DiagnosisContext(run.cluster, cluster, seen, datetime.now(UTC))
        if seen.has_quorum and not (case.claim or case.frozen):
            left = close_mended(build_observer(self.wiring), records, case, select_due(starting, case))
            yield from build_late_start_notification(case, run, left.values())


def build_late_start_notification(
    case: DiagnosisContext, run: RunOutcome, differences: Iterable[Difference]
) -> Iterator[Notification]:
    """Build one notification for everything that is seen not to work; none if there is no such thing."""
    known = (each for each in differences if each.verdict is not Verdict.UNKNOWN)
    if found := [describe_difference(case.name, case.settings, each) for each in known]:
        why = "; ".join(each.message for each in found)[:WHY_MAX]
        yield Notification(
            f"{run.operation}/{run.file}/not-started",
            run.ended + START_S,
            run.cluster,
            run.operation,
            run.kind,
            WORSE_OUTCOME,
            why,
            command=found[0].next,
        )
