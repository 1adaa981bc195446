"""Summarise a cluster's drills, restores and backups over time, as a table with medians."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from itertools import groupby, pairwise
from statistics import median

from quorate.report.document import ComparedOperation
from quorate.runbooks.row import Judgement
from quorate.runbooks.table import list_runbook_names

TREND_KINDS = list_runbook_names(lambda each: each.tests_recovery or each.stores_backup)
PREVIOUS_MAX = 5


@dataclass(frozen=True, slots=True)
class OperationTrend:
    """All operations of one kind and scenario, the newest first; medians use those that passed and were measured."""

    kind: str
    rows: tuple[ComparedOperation, ...]
    passed: int
    median_rto_s: float | None
    median_duration_s: float | None
    last_rto_s: float | None  # median of the last five
    last_duration_s: float | None
    longest_gap_s: float | None  # between the beginnings of two successive ones that passed

    @property
    def scenario(self) -> str:
        return self.rows[0].scenario

    @property
    def is_rto_estimate(self) -> bool:
        return any(row.is_rto_estimate for row in self.rows)


def build_trends(rows: Iterable[ComparedOperation]) -> tuple[OperationTrend, ...]:
    groups: dict[tuple[str, str], list[ComparedOperation]] = {}
    for row in sorted(rows, key=lambda each: each.began, reverse=True):
        groups.setdefault((row.kind, row.scenario), []).append(row)
    places = {kind: place for place, kind in enumerate(TREND_KINDS)}
    order = sorted(groups, key=lambda key: (places.get(key[0], len(places)), key))
    return tuple(build_trend(key[0], groups[key]) for key in order)


def build_trend(kind: str, rows: Sequence[ComparedOperation]) -> OperationTrend:
    good = [row for row in rows if row.judgement in {Judgement.PASSED, Judgement.FINDINGS}]
    return OperationTrend(
        kind,
        tuple(rows),
        len(good),
        compute_median(row.rto_s for row in good),
        compute_median(row.duration_s for row in good),
        compute_median(row.rto_s for row in good[:PREVIOUS_MAX]),
        compute_median(row.duration_s for row in good[:PREVIOUS_MAX]),
        max((round(later.began - row.began, 3) for later, row in pairwise(good)), default=None),
    )


def compute_median(values: Iterable[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return round(median(known), 3) if known else None


# Summarise the recovery times of drills and restores month by month.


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
