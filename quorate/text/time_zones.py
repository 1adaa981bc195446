"""Parse the zone of a time: an offset, a name or an abbreviation."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

OFFSET = r"(?P<sign>[+-])(?P<hours>\d\d)(?::?(?P<minutes>[0-5]\d)(?::00)?)?"


def parse_zone(name: str, *, year: int, now: float, local_zone: tzinfo | None) -> tzinfo:
    """Parse a zone. An abbreviation has to be one of the local zone, or to mean one offset everywhere in `year`."""
    if name.upper() in {"Z", "UTC", "GMT"}:
        return UTC
    if offset := re.fullmatch(OFFSET, name):
        return _parse_offset(offset)
    if "/" in name:
        with suppress(ZoneInfoNotFoundError, ValueError, OSError):
            return ZoneInfo(name)
    elif name.isalpha():
        seasons = [datetime(year, month, 15, tzinfo=UTC) for month in (1, 7)]
        offsets = (
            _find_offsets(name, [local_zone], seasons)
            or _find_offsets(name, [local_zone], [datetime.fromtimestamp(now, UTC)])
            or _find_offsets(name, list(map(ZoneInfo, available_timezones())), seasons)
        )
        if len(offsets) == 1:
            return timezone(offsets.pop())
    raise ValueError(f"the zone {name} is unknown or ambiguous; write UTC, +01:00 or a name such as Europe/Berlin")


def _parse_offset(offset: re.Match[str]) -> tzinfo:
    hours = (int(offset["hours"]) + int(offset["minutes"] or 0) / 60) * (-1 if offset["sign"] == "-" else 1)
    if not -12 <= hours <= 14 or hours % 0.25:
        raise ValueError(f"no time zone has the offset {offset[0]}; write one time, not a range")
    return timezone(timedelta(hours=hours))


def _find_offsets(abbreviation: str, zones: list[tzinfo | None], moments: list[datetime]) -> set[timedelta]:
    times = (moment.astimezone(zone) for zone in zones for moment in moments)
    return {each.utcoffset() or timedelta() for each in times if f"{each:%Z}".upper() == abbreviation.upper()}
