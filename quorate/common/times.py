"""Parse the times that people type or paste, and format times with their zone."""

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

from quorate.common.errors import BadInput
from quorate.common.operation_ids import ULID_LETTERS, parse_operation_time
from quorate.common.quantities import read_duration_s

# The patterns are compiled on their first use, because most commands parse no time.
CLOCK_TIME = (
    r"(?ai)(?:(?P<day>[^:]+?)(?P<separator>[ T_]))??"
    r"(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d{1,9}))?)?|(?= ?[ap]m\b))"
    r"(?: ?(?P<half>[ap]m)\b)?(?P<year> \d{4}| '\d\d)?"
    r"(?P<zone> ?[a-z+-][\w/:+-]*)?(?P<last_year> \d{4})?"
)
# What programs print after a complete time.
TRAILERS = (
    r" m=[+-][\d.]+$",  # Go's monotonic clock
    r"(?<= [+-]\d{4}) (?![AP]M)(?:[A-Z][A-Za-z]{2,4}|[+-]\d{2,4}|\([A-Z]+\))$",  # the zone's name after its offset
    r"; [\w ]+ ago$",  # systemctl status
)
ZONED_TIME = r"[\d-]+ [\d:]+ \S+ \(([\d-]+ [\d:]+ UTC)\)"  # of `format_zoned_time`
BACKUP_ID = r"(?:[a-z0-9.-]+/){0,2}(\d{8}T\d{6}Z)-\d+"
OPERATION_ID = rf"(?:[a-z]+-)*[{ULID_LETTERS}]{{26}}"
JOINED_TIME = r"(20\d\d-?\d\d-?\d\d)[-_T]?(\d\d)([-:]?)(\d\d)\3(\d\d)"  # in names of files: date +%F_%H-%M-%S
ISO_TIME = (
    r"(?P<day>\d{4}-?(?:\d\d-?\d\d|W\d\d(?:-?\d)?))"
    r"(?P<clock>[Tt _].+|-\d\d:\d\d.*|-\d{4}(?:\d\d)?(?: ?[Z+].*)?)?"  # after a hyphen, nothing that may be a day
)
# Python would read `14-03` as an hour with an offset, and the end of `14.03` or `14:03.5` as a part of a second.
AMBIGUOUS_ISO_CLOCK = r"[Tt _]\d\d-\d|[ _]\d{4}-\d{4}$|[Tt _]\d\d(:?\d\d)?[.,]"
UNIX_UNITS_BY_DIGITS = {10: 1, 13: 10**3, 16: 10**6, 19: 10**9}
BARE_SECONDS_AGE_MAX_S = 366 * 86400  # revisions also have ten digits once a restore has raised them
NIGHT_RANGE_MAX_MIN = 240
TEXT_LENGTH_MAX = 200
EXAMPLES = "14:03:11, '2026-03-01 14:03:11', 2026-03-01T13:03:11Z or '10m ago'"


def parse_past_time(
    text: str, *, option: str, now: float, zone: tzinfo | None = None, date_is_midnight: bool = False
) -> float:
    """Parse a time into seconds since 1970. BadInput names `option` if it is invalid, ambiguous or in the future.

    A time without a date is today's. One without a zone is in `zone`; None is the zone of this process.
    A duration, with or without `ago`, counts back from `now`. An ISO date alone needs `date_is_midnight`.
    """
    try:
        if len(words := " ".join(text.split())) > TEXT_LENGTH_MAX:
            raise ValueError(f"expected a time such as {EXAMPLES}")
        words = _expand_iso_time(_extract_time(words), date_is_midnight=date_is_midnight)
        clock_time = re.fullmatch(CLOCK_TIME, words)
        seconds = _parse_clock_time(clock_time, now, zone) if clock_time else _parse_count(words, now)
        if seconds <= 0:
            raise ValueError("this time is before 1970")
        if seconds > now:
            hint = "; for an earlier day, add the date" if clock_time and not clock_time["day"] else ""
            raise ValueError(
                f"{format_zoned_time(seconds, zone)} is in the future, it is now {format_zoned_time(now, zone)}{hint}"
            )
    except (ValueError, OverflowError, OSError) as error:
        raise BadInput(f"{option} {text!r}: {error}") from error
    return seconds


def _extract_time(words: str) -> str:
    """Drop what stands around a time: the quotes of JSON, the rest of a backup's id, or a repetition."""
    words = words.strip('"“”')
    for trailer in TRAILERS:
        words = re.sub(trailer, "", words)
    own = re.fullmatch(ZONED_TIME, words) or re.fullmatch(BACKUP_ID, words)
    return own[1] if own else words


def _expand_iso_time(words: str, *, date_is_midnight: bool) -> str:
    """Write the short forms of ISO 8601, such as `20260301T130311Z`, in full. Other text stays as it is."""
    if joined := re.fullmatch(JOINED_TIME, words):
        words = joined.expand(r"\1T\2:\4:\5")
    iso = re.fullmatch(ISO_TIME, words)
    if iso and (iso["clock"] or date_is_midnight):
        with suppress(ValueError):
            words = str(date.fromisoformat(iso["day"])) + re.sub(r"^-", "T", iso["clock"] or "T00")
            if not (re.search(AMBIGUOUS_ISO_CLOCK, words) or re.fullmatch(CLOCK_TIME, words)):
                return datetime.fromisoformat(words).isoformat()
    return words


def _parse_count(words: str, now: float) -> float:
    """Parse a time that has no time of day: it counts from 1970, or back from now."""
    if re.fullmatch(OPERATION_ID, words):
        return parse_operation_time(words)
    if re.fullmatch(r"@?[0-9]+(\.[0-9]+)?", words):
        return _parse_unix_time(words, now)
    if words.lower() == "now":
        return now
    if (age_s := read_duration_s(re.sub(r"(?i)^(?:now ?)?- ?| ?ago$", "", words, count=1))) is not None:
        return now - age_s
    if re.fullmatch(r"now\S*/\w+", words):
        raise ValueError("this is a period, which may mean its start or its end; write one time, such as now-1d")
    if re.search(r"(?:\d:\d\d|now).*(?:[-\u2013/]|\.\.| to ).*(?:\d:\d\d|now)", words):
        raise ValueError("write one time, not a range")
    if words and read_date(words, datetime.fromtimestamp(now, UTC).date()):
        raise ValueError(f"a date needs a time of day, such as '{words} 00:00'")
    raise ValueError(f"expected a time such as {EXAMPLES}")


def _parse_unix_time(number: str, now: float) -> float:
    """Parse seconds, milliseconds, microseconds or nanoseconds since 1970. The number of digits shows the unit."""
    if number.startswith("@"):
        return float(number[1:])
    whole, _, fraction = number.partition(".")
    units = UNIX_UNITS_BY_DIGITS.get(len(whole))
    if units and (units > 1 or fraction or abs(now - int(whole)) <= BARE_SECONDS_AGE_MAX_S):
        return (float(number) if fraction else int(whole)) / units
    raise ValueError(
        f"this number may be a revision; expected a time such as {EXAMPLES}, or @{number} for seconds since 1970"
    )


def _parse_clock_time(parts: re.Match[str], now: float, local_zone: tzinfo | None) -> float:
    _refuse_range(parts)
    zone = local_zone
    if parts["zone"]:
        zone = parse_zone(parts["zone"].strip(), year=_parse_day(parts, now, zone).year, now=now, local_zone=zone)
    clock = time(_parse_hour(parts), int(parts["minute"] or 0), int(parts["second"] or 0))
    whole = datetime.combine(_parse_day(parts, now, zone), clock, zone)
    first, second = whole.timestamp(), whole.replace(fold=1).timestamp()
    if first > second:
        raise ValueError("this time does not exist, because the clocks were set forward")
    if first < second:
        choices = " or ".join(
            datetime.fromtimestamp(each, UTC).astimezone(zone).isoformat() for each in (first, second)
        )
        raise ValueError(f"this time occurred twice, because the clocks were set back; write {choices}")
    return first + float(f"0.{parts['fraction'] or 0}")


def _refuse_range(parts: re.Match[str]) -> None:
    """Refuse `09:00-10:00`. The end is an offset after ISO's `T`, or if only the start has seconds."""
    end = re.fullmatch(r"-(\d\d?)(?::(\d\d)(:\d\d)?)?", parts["zone"] or "")
    if not end or parts["separator"] in {"T", "t"} or (parts["second"] and not end[3]):
        return
    length_min = 60 * (int(end[1]) - int(parts["hour"])) + int(end[2] or 0) - int(parts["minute"] or 0)
    if length_min >= 0 or length_min + 24 * 60 <= NIGHT_RANGE_MAX_MIN:
        raise ValueError("write one time, not a range; for an offset from UTC, put a space before the minus sign")


def _parse_day(parts: re.Match[str], now: float, zone: tzinfo | None) -> date:
    text = "".join(filter(None, parts.group("day", "year", "last_year")))
    if day := read_date(text, datetime.fromtimestamp(now, zone).date()):
        return day
    raise ValueError(f"expected a time such as {EXAMPLES}")


def _parse_hour(parts: re.Match[str]) -> int:
    hour = int(parts["hour"])
    if not parts["half"]:
        return hour
    if not 1 <= hour <= 12:
        raise ValueError(f"with {parts['half']}, the hour must be between 1 and 12")
    return hour % 12 + (12 if parts["half"].lower() == "pm" else 0)


def convert_to_utc(at: datetime | float) -> datetime:
    return at.astimezone(UTC) if isinstance(at, datetime) else datetime.fromtimestamp(at, UTC)


def format_utc_time(at: datetime | float) -> str:
    """Format a time as `2026-03-01 13:03:11Z`. `parse_past_time` reads it."""
    return f"{convert_to_utc(at):%Y-%m-%d %H:%M:%S}Z"


def format_utc_minute(at: datetime | float) -> str:
    return f"{convert_to_utc(at):%Y-%m-%d %H:%M}Z"


def format_time_of_day(at: datetime | float) -> str:
    """Format a time as `13:03:11Z`."""
    return f"{convert_to_utc(at):%H:%M:%S}Z"


def format_compact_time(at: datetime | float) -> str:
    """Format a time as `20260301T130311Z`, for ids and the names of files."""
    return f"{convert_to_utc(at):%Y%m%dT%H%M%S}Z"


def format_zoned_time(seconds: float, zone: tzinfo | None = None) -> str:
    """Format a time in a zone and in UTC: `2026-03-01 14:03:11 CET (2026-03-01 13:03:11 UTC)`."""
    utc = datetime.fromtimestamp(seconds, UTC)
    local = utc.astimezone(zone)
    in_utc = f"{utc:%Y-%m-%d %H:%M:%S} UTC"
    return f"{local:%Y-%m-%d %H:%M:%S %Z} ({in_utc})" if local.utcoffset() else in_utc


def format_iso_time(at: datetime | float) -> str:
    """Format a time as `2026-03-01T13:03:11Z`, which is one word of a command and means the same in every zone."""
    return format_utc_time(at).replace(" ", "T")


# Parse the date of a time, in the orders and with the English names that programs print.

MONTHS = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
DAYS_BACK = {"": 0, "today": 0, "yesterday": 1}
# A text may fit several layouts. It is accepted only if they give one date.
LAYOUTS = (
    r"(?P<year>\d{4}|\d\d)[-/.](?P<month>\d\d?)[-/.](?P<day>\d\d?)",
    r"(?P<month>\d\d?)[-/.](?P<day>\d\d?)(?:(?:[-/.]| ')(?P<year>\d{4}|\d\d))?",
    r"(?P<day>\d\d?)[-/.](?P<month>\d\d?)(?:[-/.](?P<year>\d{4}|\d\d))?",
    r"(?P<month>[a-z]+) (?P<day>\d\d?)(?: (?P<year>\d{4}))?",  # date, journald
    r"(?P<day>\d\d?)[ -](?P<month>[a-z]+)(?:[ -](?P<year>\d{4}|\d\d))?",  # RFC 822, 850 and 2822
    r"[iwef](?P<month>\d\d)(?P<day>\d\d)",  # klog, after the letter of the severity
)


def read_date(text: str, today: date) -> date | None:
    """Read a date; None if the text has no known layout. ValueError if it is ambiguous or does not exist."""
    words = text.lower().replace(",", " ").split()
    weekday = _find_number(words[0], WEEKDAYS) if len(words) > 1 else 0
    rest = " ".join(words[1:] if weekday else words)
    if rest in DAYS_BACK and not weekday:
        return today - timedelta(days=DAYS_BACK[rest])
    matches = (match.groupdict() for layout in LAYOUTS if (match := re.fullmatch(layout, rest, re.ASCII)))
    readings = [each for each in matches if each["month"].isdigit() or _find_number(each["month"], MONTHS)]
    if not readings:
        return None
    days = sorted({day for each in readings if (day := _build_date(each, today))})
    if not days:
        raise ValueError("the calendar has no such day")
    if len(days) > 1:
        raise ValueError(f"the order of day and month is ambiguous; write {' or '.join(map(str, days))}")
    if weekday and weekday != days[0].isoweekday():
        raise ValueError(f"{days[0]} is a {days[0]:%A}, not a {WEEKDAYS[weekday - 1].title()}")
    return days[0]


def _find_number(word: str, names: tuple[str, ...]) -> int:
    """Return the number of a name or of its abbreviation, from 1; 0 if it is none of them."""
    return next((number for number, name in enumerate(names, 1) if len(word) >= 3 and name.startswith(word)), 0)


def _build_date(parts: dict[str, str], today: date) -> date | None:
    """Build the date, if it exists. Without a year it is the nearer one, so tomorrow does not become last year."""
    month = _find_number(parts["month"], MONTHS) or int(parts["month"])
    written = parts.get("year")
    years = [int(written) + (2000 if len(written) == 2 else 0)] if written else [today.year, today.year - 1]
    days = []
    for year in years:
        with suppress(ValueError):
            days.append(date(year, month, int(parts["day"])))
    return min(days, key=lambda day: abs(day - today), default=None)


# Parse the zone of a time: an offset, a name or an abbreviation.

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
