"""Format the times of a report, and place them on the scale that its charts share with the console."""

from dataclasses import dataclass

from quorate.common.quantities import round_outwards
from quorate.common.times import format_utc_time

# Format times and durations for reports.


def format_elapsed(seconds: float | None) -> str:
    """Format `0.31 s`, `9.4 s`, `42 s`, `5 min 3 s`, `3 h 5 min`, `2 d 4 h`; a dash if unknown."""
    if seconds is None:
        return "-"
    if seconds < 9.95:
        return f"{seconds:.2f} s" if abs(seconds) < 1 else f"{seconds:.1f} s"
    whole = round(seconds)
    for unit, name, lesser, below in ((86400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if whole >= unit:
            rest = whole % unit // lesser
            return f"{whole // unit} {name}" + (f" {rest} {below}" if rest else "")
    return f"{whole} s"


def format_interval(least_s: float | None, most_s: float | None) -> str:
    """Format an interval; equal ends give one time."""
    if most_s is None:
        return "unknown"
    if least_s is None or least_s == most_s:
        return format_elapsed(most_s) if least_s is not None else f"at most {format_elapsed(most_s)}"
    least_s, most_s = round_outwards(least_s, most_s, seconds_below_s=3600)
    return f"{format_elapsed(least_s) if least_s else '0'} to {format_elapsed(most_s)}"


def format_offset(seconds: float) -> str:
    """Format the distance from another time: `+9.4 s`, or `0.16 s earlier`."""
    return f"{format_elapsed(-seconds)} earlier" if seconds < 0 else f"+{format_elapsed(seconds)}"


def describe_time_shares(people_s: float | None, machine_s: float | None) -> str:
    shares = {"people": people_s, "machines": machine_s}
    known = (f"{who.title()} took {format_elapsed(each)}." for who, each in shares.items() if each is not None)
    unknown = " and ".join(who for who, each in shares.items() if each is None)
    return " ".join((*known, *([f"The time that {unknown} took was not recorded."] if unknown else [])))


def format_time(at: float | None) -> str:
    return format_utc_time(at) if at else "-"


# The horizontal scale of time that the charts of reports and of the console share.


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
