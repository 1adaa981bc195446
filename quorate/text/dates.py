"""Parse the date of a time, in the orders and with the English names that programs print."""

import re
from contextlib import suppress
from datetime import date, timedelta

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
