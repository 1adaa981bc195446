"""Lay out the timeline of a cluster, and choose its period. Marks that would cover each other become one."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorate.continuous.log_index import Gap, RestorableRange
from quorate.report.time_scale import AxisBand
from worker.console.charts.time_axis import DAY_S, TimeAxis
from worker.service.backups.timeline import BurstSearch, ListedBackup, ListedBurst, LogCoverage
from worker.service.backups.timeline_events import TimelineEvent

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
