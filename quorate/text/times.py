"""Parse the times that people type, and format times with their zone."""

import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from quorate.errors import BadInput

CLOCK_TIME = re.compile(
    r"(?:(?P<day>\d{4}-\d\d-\d\d|today|yesterday)[ Tt])?"
    r"(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)(?:\.(?P<fraction>\d{1,9}))?)?"
    r" ?(?P<zone>[A-Za-z+-][\w/:+-]*)?",
    re.ASCII,
)
DATE = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
OFFSET = re.compile(r"(?P<sign>[+-])(?P<hours>[01]\d|2[0-3])(?::?(?P<minutes>[0-5]\d))?", re.ASCII)
AGE_PART = re.compile(r"(\d+(?:\.\d+)?) ?(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:ours?)?|d(?:ays?)?) ?", re.ASCII)
AGE = re.compile(f"(?:{AGE_PART.pattern})+(?:ago)?", re.ASCII)
UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400}
EXAMPLES = "14:03:11, '2026-03-01 14:03:11', 2026-03-01T13:03:11Z or '10m ago'"


def parse_past_time(text: str, *, option: str, now: float, zone: tzinfo | None = None) -> float:
    """Parse a time into seconds since 1970. BadInput names `option` if it is invalid, ambiguous or in the future.

    A time without a date is today's. One without a zone is in `zone`; None is the zone of this process.
    A duration, with or without `ago`, counts back from `now`.
    """
    words = " ".join(text.split())
    try:
        clock_time = CLOCK_TIME.fullmatch(words)
        seconds = _parse_clock_time(clock_time, now, zone) if clock_time else now - _parse_age_s(words)
        if seconds <= 0:
            raise ValueError("this time is before 1970")
        if seconds > now:
            hint = "; for an earlier day, add the date" if clock_time and not clock_time["day"] else ""
            raise ValueError(
                f"{format_zoned_time(seconds, zone)} is in the future, it is now {format_zoned_time(now, zone)}{hint}"
            )
    except (ValueError, OverflowError) as error:
        raise BadInput(f"{option} {text!r}: {error}") from error
    return seconds


def _parse_age_s(words: str) -> float:
    if DATE.fullmatch(words):
        raise ValueError(f"a date needs a time of day, such as '{words} 00:00'")
    if not AGE.fullmatch(words):
        raise ValueError(f"expected a time such as {EXAMPLES}")
    return sum(float(count) * UNITS_S[unit[0]] for count, unit in AGE_PART.findall(words))


def _parse_clock_time(parts: re.Match[str], now: float, default_zone: tzinfo | None) -> float:
    zone = _parse_zone(parts["zone"], now, default_zone) if parts["zone"] else default_zone
    today = datetime.fromtimestamp(now, zone).date()
    named_days = {None: today, "today": today, "yesterday": today - timedelta(days=1)}
    day = named_days.get(parts["day"]) or date.fromisoformat(parts["day"])
    whole = datetime.combine(day, time(int(parts["hour"]), int(parts["minute"]), int(parts["second"] or 0)), zone)
    first, second = whole.timestamp(), whole.replace(fold=1).timestamp()
    if first > second:
        raise ValueError("this time does not exist, because the clocks were set forward")
    if first < second:
        choices = " or ".join(
            datetime.fromtimestamp(each, UTC).astimezone(zone).isoformat() for each in (first, second)
        )
        raise ValueError(f"this time occurred twice, because the clocks were set back; write {choices}")
    return first + float(f"0.{parts['fraction'] or 0}")


def _parse_zone(name: str, now: float, default_zone: tzinfo | None) -> tzinfo:
    """Parse a zone. An abbreviation such as CST names several zones, so only the present local one is accepted."""
    if name.upper() in {"Z", "UTC", "GMT"}:
        return UTC
    if offset := OFFSET.fullmatch(name):
        size = timedelta(hours=int(offset["hours"]), minutes=int(offset["minutes"] or 0))
        return timezone(-size if offset["sign"] == "-" else size)
    local = datetime.fromtimestamp(now, UTC).astimezone(default_zone)
    if name == local.tzname():
        return timezone(local.utcoffset() or timedelta())
    if "/" in name:
        try:
            return ZoneInfo(name)
        except (ZoneInfoNotFoundError, ValueError, OSError):
            pass
    raise ValueError(f"the zone {name} is unknown or ambiguous; write UTC, +01:00 or a name such as Europe/Berlin")


def format_utc_time(seconds: float) -> str:
    """Format a time as `2026-03-01 13:03:11Z`. `parse_past_time` reads it."""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S}Z"


def format_zoned_time(seconds: float, zone: tzinfo | None = None) -> str:
    """Format a time in a zone and in UTC: `2026-03-01 14:03:11 CET (2026-03-01 13:03:11 UTC)`."""
    utc = datetime.fromtimestamp(seconds, UTC)
    local = utc.astimezone(zone)
    in_utc = f"{utc:%Y-%m-%d %H:%M:%S} UTC"
    return f"{local:%Y-%m-%d %H:%M:%S %Z} ({in_utc})" if local.utcoffset() else in_utc


def format_iso_time(seconds: float) -> str:
    """Format a time as `2026-03-01T13:03:11Z`, which is one word of a command and means the same in every zone."""
    return format_utc_time(seconds).replace(" ", "T")
