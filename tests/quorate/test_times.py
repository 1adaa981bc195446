"""The times and revisions that people type."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from quorate.continuous.moment_choice import MomentChoice, parse_moment_choice
from quorate.errors import BadInput
from quorate.text.times import format_utc_time, format_zoned_time, parse_past_time

BERLIN = ZoneInfo("Europe/Berlin")
NOW = datetime(2026, 11, 21, 14, 0, tzinfo=UTC).timestamp()


@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("14:03:11", "2026-11-21 13:03:11"),
        ("9:05", "2026-11-21 08:05:00"),
        ("14:03:11.25", "2026-11-21 13:03:11.250"),
        ("14:03 CET", "2026-11-21 13:03:00"),
        ("13:03 UTC", "2026-11-21 13:03:00"),
        ("08:03 America/New_York", "2026-11-21 13:03:00"),
        ("yesterday 23:50", "2026-11-20 22:50:00"),
        ("2026-07-01 14:03:11", "2026-07-01 12:03:11"),
        ("2026-07-01T14:03:11Z", "2026-07-01 14:03:11"),
        ("2026-07-01T14:03:11-05:30", "2026-07-01 19:33:11"),
        ("2026-10-25 02:30 +02:00", "2026-10-25 00:30:00"),
        ("10m ago", "2026-11-21 13:50:00"),
        (" 1 hour 30 minutes  ago", "2026-11-21 12:30:00"),
        ("2h", "2026-11-21 12:00:00"),
    ],
)
def test_time_is_read_in_the_zone_of_the_terminal_unless_it_names_one(text: str, utc: str) -> None:
    expected = datetime.fromisoformat(f"{utc}Z").timestamp()
    assert parse_past_time(text, option="--at", now=NOW, zone=BERLIN) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("15:00:01", "in the future, it is now 2026-11-21 15:00:00 CET .* add the date"),
        ("2027-01-01 00:00", "in the future"),
        ("2026-10-25 02:30", r"occurred twice.*02:30:00\+02:00 or .*02:30:00\+01:00"),
        ("2026-03-29 02:30", "does not exist"),
        ("14:03 CST", "zone CST is unknown or ambiguous"),
        ("14:03 Mars/Olympus", "unknown or ambiguous"),
        ("2:03 pm", "unknown or ambiguous"),
        ("2026-11-20", "needs a time of day"),
        ("2026-02-30 10:00", "day"),
        ("25:00", "hour"),
        ("99999d ago", "before 1970"),
        ("81234", "expected a time such as"),
        ("11/20/2026 10:00", "expected a time such as"),
        ("1 month ago", "expected a time such as"),
        ("", "expected a time such as"),
    ],
)
def test_ambiguous_future_or_invalid_time_is_refused(text: str, message: str) -> None:
    with pytest.raises(BadInput, match=f"^--at .*{message}"):
        parse_past_time(text, option="--at", now=NOW, zone=BERLIN)


def test_time_is_printed_with_its_zone_and_in_utc_and_can_be_typed_again() -> None:
    assert format_zoned_time(NOW, BERLIN) == "2026-11-21 15:00:00 CET (2026-11-21 14:00:00 UTC)"
    assert parse_past_time(format_utc_time(NOW), option="--at", now=NOW, zone=BERLIN) == NOW


def test_options_choose_latest_a_time_a_revision_or_no_moment() -> None:
    assert parse_moment_choice(None, None, now=NOW) is None
    assert parse_moment_choice("latest", None, now=NOW) == MomentChoice()
    assert parse_moment_choice("1m ago", None, now=NOW) == MomentChoice(time=NOW - 60)
    assert parse_moment_choice(None, 7, now=NOW) == MomentChoice(revision=7)


@pytest.mark.parametrize(("at", "revision"), [("latest", 7), (None, 0), (None, -1), (None, 2**63), ("", None)])
def test_two_moments_or_an_empty_one_are_refused(at: str | None, revision: int | None) -> None:
    with pytest.raises(BadInput):
        parse_moment_choice(at, revision, now=NOW)
