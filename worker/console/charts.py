"""Lay out the pictures. Horizontal places are percentages, so that text keeps its size on a phone."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta

from quorate.continuous.log_index import Gap, RestorableRange
from quorate.report.time_format import AxisBand, AxisTick, TimeScale, format_elapsed
from quorate.report.trends import MeasuredRecovery, RecoverySummary, summarize_months, summarize_recoveries
from worker.service.backup.timeline import BurstSearch, ListedBackup, ListedBurst, LogCoverage
from worker.service.backup.timeline_reader import TimelineEvent

# A horizontal axis of time, in UTC.

DAY_S = 86400
TICKS_MAX = 12  # a phone shows the label of every second one
TICK_STEPS_S = (60, 120, 300, 1800, 7200, 21600, DAY_S, 3 * DAY_S, 7 * DAY_S)
LABEL_MARGIN = 4.0  # a label that is nearer to an end of the axis would stick out


@dataclass(frozen=True, slots=True)
class TimeAxis(TimeScale):
    def place_time(self, at: float) -> float:
        return round(min(max(self.scale_time(at), 0), 100), 3)

    def place_span(self, since: float, until: float, *, least_width: float = 0.0) -> AxisBand:
        x = min(self.place_time(since), 100 - least_width)
        return AxisBand(x, round(max(self.place_time(until) - x, least_width), 3))

    def list_ticks(self) -> list[AxisTick]:
        """List round times: minutes, hours or days, and months on a long axis."""
        step_s = next((each for each in TICK_STEPS_S if round(self.until - self.since) <= each * TICKS_MAX), None)
        if step_s is None:
            return self._list_month_ticks()
        return [
            self._build_tick(number * step_s, "%H:%M" if number * step_s % DAY_S else "%-d %b", number)
            for number in range(math.ceil(self.since / step_s), int(self.until // step_s) + 1)
        ]

    def _list_month_ticks(self) -> list[AxisTick]:
        ends = (datetime.fromtimestamp(each, UTC) for each in (self.since, self.until))
        first, last = (each.year * 12 + each.month - 1 for each in ends)
        step = math.ceil((last - first) / TICKS_MAX)
        return [
            self._build_tick(
                datetime(month // 12, month % 12 + 1, 1, tzinfo=UTC).timestamp(),
                "%Y" if month % 12 == 0 else "%b" if step == 1 else "%Y-%m",
                month // step,
            )
            for month in range(first + 1, last + 1)
            if month % step == 0
        ]

    def _build_tick(self, at: float, form: str, number: int) -> AxisTick:
        x = self.place_time(at)
        label = datetime.fromtimestamp(at, UTC).strftime(form) if LABEL_MARGIN <= x <= 100 - LABEL_MARGIN else ""
        return AxisTick(x, label, is_minor=bool(number % 2))


# Lay out the timeline of a cluster, and choose its period. Marks that would cover each other become one.

PERIODS_S = {"5m": 300, "15m": 900, "1h": 3600, "6h": 6 * 3600, "24h": DAY_S, "7d": 7 * DAY_S, "30d": 30 * DAY_S}
INCIDENT_MARGIN = 1.25  # leaves room for what led to an incident
COLUMNS = 120  # each is a link to the time of its left edge
BACKUP_PLACES = 240
BURST_DISTANCE = 3.0  # in percent
RADIUS_MIN, RADIUS_MAX = 5.0, 14.0


@dataclass(frozen=True, slots=True)
class BurstMark:
    x: float
    radius: float
    listed: ListedBurst


@dataclass(frozen=True, slots=True)
class TimelinePicture:
    """Everything that lies in the period. The picture and its text are both made from this value."""

    axis: TimeAxis
    backups: list[ListedBackup]
    ranges: list[RestorableRange]
    gaps: list[Gap]
    deletions: list[ListedBurst]
    writes: list[ListedBurst]
    events: list[TimelineEvent]

    def list_history(self) -> list[TimelineEvent | ListedBurst]:
        """List the events and the deletions together, the newest first."""
        entries: list[TimelineEvent | ListedBurst] = [*self.events, *self.deletions]
        entries.sort(key=lambda each: each.since if isinstance(each, TimelineEvent) else each.burst.began_at)
        return entries[::-1]

    def list_columns(self) -> list[tuple[int, AxisBand]]:
        step_s = round((self.axis.until - self.axis.since) / COLUMNS)
        starts = range(int(self.axis.since // step_s * step_s), math.ceil(self.axis.until), step_s)
        return [(max(at, math.ceil(self.axis.since)), self.axis.place_span(at, at + step_s)) for at in starts]

    def list_backup_marks(self) -> list[ListedBackup]:
        """Keep one backup for each place, and prefer one that is unusual. These come last, so they lie on top."""
        by_rank = sorted(self.backups, key=rank_backup)
        places = {round(self.axis.place_time(each.at) * BACKUP_PLACES / 100): each for each in by_rank}
        return sorted(places.values(), key=rank_backup)

    def list_burst_marks(self, bursts: Iterable[ListedBurst]) -> list[BurstMark]:
        """Keep the largest of the bursts that are close together. It comes last, so it lies on top."""
        marks: list[BurstMark] = []
        for each in sorted(bursts, key=lambda each: -each.burst.total):
            x = self.axis.place_time(each.burst.began_at)
            if all(abs(x - other.x) >= BURST_DISTANCE for other in marks):
                radius = min(RADIUS_MIN + 3 * math.log10(each.burst.total or 1), RADIUS_MAX)
                marks.append(BurstMark(x, round(radius, 1), each))
        return marks[::-1]


def rank_backup(backup: ListedBackup) -> tuple[bool, bool, bool, float]:
    return not backup.counts, backup.outcome != "verified", bool(backup.marks.restored), backup.at


def fit_period(backups: Sequence[ListedBackup], events: Sequence[TimelineEvent], now: float) -> str:
    """Choose the shortest period with the incidents among the events; else with a day of data and a backup."""
    incidents = [each for each in events if each.kind in {"outage", "restore", "hold"} or each.until is None]
    if incidents:
        needed_s = INCIDENT_MARGIN * max(now - each.since for each in incidents)
    else:
        backup_ages_s = [now - each.at for each in backups]
        oldest_s = max((*backup_ages_s, *(now - each.since for each in events)), default=DAY_S)
        needed_s = max(min(oldest_s, DAY_S), min(backup_ages_s, default=0.0))
    return next((name for name, period_s in PERIODS_S.items() if period_s >= needed_s), "30d")


def build_timeline(
    axis: TimeAxis,
    backups: Iterable[ListedBackup],
    log: LogCoverage | None,
    search: BurstSearch | None,
    events: Iterable[TimelineEvent],
) -> TimelinePicture:
    bursts = [each for each in (search.bursts if search else ()) if each.burst.ended_at >= axis.since]
    gaps = sorted((*(log.gaps if log else ()), *(search.damaged if search else ())), key=lambda each: each.since)
    return TimelinePicture(
        axis,
        backups=[each for each in backups if each.at in axis],
        ranges=[
            each for each in (log.ranges if log else ()) if each.since <= axis.until and each.until >= axis.since
        ],
        gaps=[each for each in gaps if each.since <= axis.until and (each.until or math.inf) >= axis.since],
        deletions=[each for each in bursts if each.burst.is_deletion],
        writes=[each for each in bursts if not each.burst.is_deletion],
        events=[each for each in events if each.overlaps(axis.since, axis.until)],
    )


# Lay out the plot of recovery times. Its scale is logarithmic, because they range from seconds to hours.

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
