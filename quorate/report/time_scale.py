"""The horizontal scale of time that the charts of reports and of the console share."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AxisTick:
    x: float
    label: str
    is_minor: bool = False


@dataclass(frozen=True, slots=True)
class AxisBand:
    x: float
    width: float


@dataclass(frozen=True, slots=True)
class TimeScale:
    """Maps a period to `width` units that begin at `left`; by default, to percent."""

    since: float
    until: float
    left: float = 0.0
    width: float = 100.0

    def __contains__(self, at: float) -> bool:
        return self.since <= at <= self.until

    @property
    def duration_s(self) -> float:
        return max(self.until - self.since, 0.001)

    def scale_time(self, at: float) -> float:
        return self.left + self.width * (at - self.since) / self.duration_s
