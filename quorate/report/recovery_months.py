"""Summarise the recovery times of drills and restores month by month."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, date, datetime
from itertools import groupby

from quorate.report.trends import compute_median


@dataclass(frozen=True, slots=True)
class MeasuredRecovery:
    """A drill or a restore. `rto_s` is None if it failed or was stopped."""

    operation: str
    kind: str
    cluster: str
    began: float
    rto_s: float | None
    objective_s: float | None  # as the inventory has it now

    @property
    def is_too_slow(self) -> bool:
        return self.rto_s is not None and self.objective_s is not None and self.rto_s > self.objective_s

    @property
    def month(self) -> date:
        return datetime.fromtimestamp(self.began, UTC).date().replace(day=1)


@dataclass(frozen=True, slots=True)
class RecoverySummary:
    """The figures of some recoveries. Those that failed have no time, and are counted beside the times."""

    measured_count: int
    failed_count: int
    too_slow_count: int
    median_s: float | None
    longest_s: float | None


def summarize_recoveries(recoveries: Iterable[MeasuredRecovery]) -> RecoverySummary:
    rows = list(recoveries)
    times = [each.rto_s for each in rows if each.rto_s is not None]
    return RecoverySummary(
        measured_count=len(times),
        failed_count=len(rows) - len(times),
        too_slow_count=sum(each.is_too_slow for each in rows),
        median_s=compute_median(times),
        longest_s=max(times, default=None),
    )


def summarize_months(recoveries: Iterable[MeasuredRecovery]) -> dict[date, RecoverySummary]:
    """Return the summaries by the first day of their month, the oldest first."""
    months = groupby(sorted(recoveries, key=lambda each: each.began), key=lambda each: each.month)
    return {month: summarize_recoveries(rows) for month, rows in months}
