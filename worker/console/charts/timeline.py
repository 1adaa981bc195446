"""Lay out the picture of backups, change log, gaps and deletions. Marks that would cover each other become one."""

import math
from collections.abc import Iterable
from dataclasses import dataclass

from quorate.continuous.log_index import Gap, RestorableRange
from worker.console.charts.time_axis import AxisBand, TimeAxis
from worker.service.backups.timeline import DeletionBurst, DeletionSearch, ListedBackup, LogCoverage

COLUMNS = 120  # each is a link to the time of its left edge
BACKUP_PLACES = 240
BURST_DISTANCE = 3.0  # in percent
RADIUS_MIN, RADIUS_MAX = 5.0, 14.0


@dataclass(frozen=True, slots=True)
class BurstMark:
    x: float
    radius: float
    deletion: DeletionBurst


@dataclass(frozen=True, slots=True)
class TimelinePicture:
    """Everything that lies in the period. The picture and its text are both made from this value."""

    axis: TimeAxis
    backups: list[ListedBackup]
    ranges: list[RestorableRange]
    gaps: list[Gap]
    bursts: list[DeletionBurst]

    def list_columns(self) -> list[tuple[int, AxisBand]]:
        step_s = round((self.axis.until - self.axis.since) / COLUMNS)
        starts = range(int(self.axis.since // step_s * step_s), math.ceil(self.axis.until), step_s)
        return [(max(at, math.ceil(self.axis.since)), self.axis.place_span(at, at + step_s)) for at in starts]

    def list_backup_marks(self) -> list[ListedBackup]:
        """Keep one backup for each place, and prefer one that is unusual. These come last, so they lie on top."""
        by_rank = sorted(self.backups, key=rank_backup)
        places = {round(self.axis.place_time(each.at) * BACKUP_PLACES / 100): each for each in by_rank}
        return sorted(places.values(), key=rank_backup)

    def list_burst_marks(self) -> list[BurstMark]:
        """Keep the largest of the bursts that are close together. It comes last, so it lies on top."""
        marks: list[BurstMark] = []
        for each in sorted(self.bursts, key=lambda each: -each.burst.total):
            x = self.axis.place_time(each.burst.began_at)
            if all(abs(x - other.x) >= BURST_DISTANCE for other in marks):
                radius = min(RADIUS_MIN + 3 * math.log10(each.burst.total or 1), RADIUS_MAX)
                marks.append(BurstMark(x, round(radius, 1), each))
        return marks[::-1]


def rank_backup(backup: ListedBackup) -> tuple[bool, bool, bool, float]:
    return not backup.counts, backup.outcome != "verified", bool(backup.marks.restored), backup.at


def build_timeline(
    axis: TimeAxis, backups: Iterable[ListedBackup], log: LogCoverage | None, search: DeletionSearch | None
) -> TimelinePicture:
    gaps = sorted((*(log.gaps if log else ()), *(search.damaged if search else ())), key=lambda each: each.since)
    return TimelinePicture(
        axis,
        backups=[each for each in backups if each.at in axis],
        ranges=[
            each for each in (log.ranges if log else ()) if each.since <= axis.until and each.until >= axis.since
        ],
        gaps=[each for each in gaps if each.since <= axis.until and (each.until or math.inf) >= axis.since],
        bursts=[each for each in (search.bursts if search else ()) if each.burst.ended_at >= axis.since],
    )
