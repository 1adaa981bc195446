"""Define the units of size and time, format quantities, and parse the durations that people write."""

import math
import re
from collections.abc import Sequence

lazy from humanize import naturalsize

MIB, GIB = 1 << 20, 1 << 30
HOUR_S, DAY_S = 3600.0, 86400.0


def format_count(count: int, noun: str) -> str:
    """`1 key`, `3 keys`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def join_first(names: Sequence[str], limit: int) -> str:
    """`a, b and 7 more`."""
    shown = ", ".join(names[:limit])
    return f"{shown} and {len(names) - limit} more" if len(names) > limit else shown


def format_size(count: float) -> str:
    """`512 B`, `1.2 GiB`, `256 MiB`."""
    if count < 1024:
        return f"{count:.0f} B"
    size = naturalsize(count, binary=True)
    return size if len(size) < len("100.0 MiB") else naturalsize(count, binary=True, format="%.0f")


def format_seconds(seconds: float) -> str:
    """`0.3 s`, `42 s`, `5 min`, `3 h 5 min`, `2 d 4 h`."""
    whole = int(seconds)
    if seconds < 10:
        return f"{max(seconds, 0):.1f} s"
    if whole < 60:
        return f"{whole} s"
    if whole < 3600:
        return f"{whole // 60} min" + (f" {whole % 60} s" if whole < 600 and whole % 60 else "")
    if whole < 86400:
        return f"{whole // 3600} h {whole % 3600 // 60} min"
    return f"{whole // 86400} d {whole % 86400 // 3600} h"


def format_short_duration(seconds: float) -> str:
    """`0.8 ms`, `12 ms`, `1.3 s`: for disk latencies."""
    if seconds >= 1:
        return f"{seconds:.1f} s"
    return f"{1000 * seconds:.1f} ms" if seconds < 0.01 else f"{1000 * seconds:.0f} ms"


def format_clock(seconds: float) -> str:
    """`00:14`: minutes and seconds."""
    whole = max(0, int(seconds))
    return f"{whole // 60:02}:{whole % 60:02}"


def round_outwards(least_s: float, most_s: float, *, seconds_below_s: float = 600) -> tuple[float, float]:
    """Round two bounds to the smallest unit that is printed for them, so that they stay true."""
    units = ((10, 0.1), (seconds_below_s, 1), (86400, 60), (math.inf, 3600))
    low, high = (next(unit_s for below_s, unit_s in units if each < below_s) for each in (least_s, most_s))
    return math.floor(round(least_s / low, 6)) * low, math.ceil(round(most_s / high, 6)) * high


# Format how old something is.


def format_age(seconds: float) -> str:
    """Format a duration in at most two units."""
    if seconds < 60:
        return f"{max(0, int(seconds))} s"
    minutes = int(seconds // 60)
    days, hours = minutes // 1440, minutes // 60 % 24
    if days:
        return f"{days} d {hours} h"
    return f"{hours} h {minutes % 60} min" if hours else f"{minutes} min"


def format_age_limit(seconds: float) -> str:
    """Format an upper bound. It is rounded up, so that it stays true."""
    unit_s = 1 if seconds < 600 else 60 if seconds < 86400 else 3600
    limit_s = int(-(-seconds // unit_s) * unit_s)
    return format_age(limit_s) + (f" {limit_s % 60} s" if limit_s > 60 and limit_s % 60 else "")


# Parse the durations that people write, in files and in options alike.

UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}
NUMBER = r"[0-9]+(?:\.[0-9]+)?"
# A capital M is a month in Grafana and systemd.
UNIT = r"(?ai:ms|s(?:ec(?:ond)?s?)?|min(?:ute)?s?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:eeks?)?)|m"
DURATION_PART = rf"({NUMBER})\s?({UNIT})\s?"


def read_duration_s(text: str) -> float | None:
    """Read `1h30m` or `15 min`; None if the text is no duration with a unit. ValueError for months and years."""
    if re.fullmatch(f"(?:{DURATION_PART})+", text):
        parts = re.findall(DURATION_PART, text.lower())
        return sum(float(count) / 1000 if unit == "ms" else float(count) * UNITS_S[unit[0]] for count, unit in parts)
    if re.fullmatch(rf"{NUMBER}\s?(M|(?i:mo|months?|y|years?))", text):
        raise ValueError("expected a duration in days, such as 180d or 365d: months and years are no units")
    return None
