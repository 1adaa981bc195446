"""Lay out the plot of recovery times. Its scale is logarithmic, because they range from seconds to hours."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta

from quorate.report.recovery_months import MeasuredRecovery, RecoverySummary, summarize_months, summarize_recoveries
from quorate.report.time_format import format_elapsed
from quorate.report.time_scale import AxisBand
from worker.console.charts.time_axis import DAY_S, TimeAxis

LEVELS_S = (0.1, 1, 3, 10, 30, 60, 180, 600, 1800, 3600, 3 * 3600, 12 * 3600, 2 * DAY_S, 30 * DAY_S)
FAILED_Y, TOP_Y, BOTTOM_Y = 14, 44, 224  # in pixels
MARKS_MAX = 400


@dataclass(frozen=True, slots=True)
class RecoveryPlot:
    axis: TimeAxis
    levels_s: Sequence[float]
    objective_s: float | None  # unless the clusters in the plot have different ones
    summary: RecoverySummary
    months: dict[date, RecoverySummary]
    marks: list[MeasuredRecovery]

    def place_duration(self, duration_s: float | None) -> float:
        return place_on_scale(duration_s, self.levels_s)

    def list_levels(self) -> list[tuple[str, float]]:
        return [
            (f"{each:g} s" if each < 60 else format_elapsed(each), self.place_duration(each))
            for each in self.levels_s
        ]

    def place_month(self, month: date) -> AxisBand:
        start = datetime(month.year, month.month, 1, tzinfo=UTC)
        return self.axis.place_span(start.timestamp(), (start + timedelta(days=31)).replace(day=1).timestamp())


def place_on_scale(duration_s: float | None, levels_s: Sequence[float]) -> float:
    if duration_s is None:
        return FAILED_Y
    low, high = levels_s[0], levels_s[-1]
    return round(BOTTOM_Y - (BOTTOM_Y - TOP_Y) * math.log(min(max(duration_s, low), high) / low, high / low), 1)


def choose_levels(times_s: Sequence[float]) -> Sequence[float]:
    """Choose the round durations that enclose the times, at least two."""
    shortest_s, longest_s = min(times_s, default=10), max(times_s, default=60)
    first = sum(each < shortest_s for each in LEVELS_S[1:-1])
    return LEVELS_S[first : max(first + 1, sum(each <= longest_s for each in LEVELS_S)) + 1]


def select_marks(
    recoveries: Sequence[MeasuredRecovery], axis: TimeAxis, levels_s: Sequence[float]
) -> list[MeasuredRecovery]:
    """Thin out too many marks: of those that look the same, keep the slowest in each cell of an ever coarser grid."""
    marks, cell_size = sorted(recoveries, key=lambda each: each.rto_s or 0), 1.0
    while len(marks) > MARKS_MAX:
        cells = {}
        for each in marks:
            column, row = (
                axis.place_time(each.began) // cell_size,
                place_on_scale(each.rto_s, levels_s) // (8 * cell_size),
            )
            cells[each.kind, each.is_too_slow, each.rto_s is None, column, row] = each
        marks, cell_size = sorted(cells.values(), key=lambda each: each.rto_s or 0), 1.5 * cell_size
    return marks


def build_recovery_plot(recoveries: Sequence[MeasuredRecovery]) -> RecoveryPlot | None:
    if not recoveries:
        return None
    since, until = min(each.began for each in recoveries), max(each.began for each in recoveries)
    margin_s = max(3 * DAY_S, (until - since) / 20)
    axis = TimeAxis(since - margin_s, until + margin_s)
    objectives = {each.objective_s for each in recoveries if each.objective_s}
    objective_s = objectives.pop() if len(objectives) == 1 else None
    levels_s = choose_levels([each for each in (objective_s, *(each.rto_s for each in recoveries)) if each])
    marks = select_marks(recoveries, axis, levels_s)
    return RecoveryPlot(
        axis, levels_s, objective_s, summarize_recoveries(recoveries), summarize_months(recoveries), marks
    )
