"""Summarise a cluster's drills, restores and backups over time, as a table with medians."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from quorate.report.document import ComparedOperation
from quorate.runbook import Judgement
from quorate.runbook_table import list_runbook_names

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
