"""The times and revisions that people type."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from quorate.common.errors import BadInput
from quorate.common.operation_ids import format_operation_id, parse_operation_time
from quorate.common.times import format_utc_time, format_zoned_time, parse_past_time
from quorate.continuous.moment_choice import MomentChoice, parse_moment_choice
from worker.service.backup.snapshot_import import parse_snapshot_time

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
        ("2:03pm", "2026-11-21 13:03:00"),
        ("12:05 AM", "2026-11-20 23:05:00"),
        ("12pm", "2026-11-21 11:00:00"),
        ("Yesterday 23:59", "2026-11-20 22:59:00"),
        ("2026-07-01 14:03 CEST", "2026-07-01 12:03:00"),
        ("2026-07-01 14:03-05:00", "2026-07-01 19:03:00"),
        ("2026-07-01 09:00 -10:00", "2026-07-01 19:00:00"),
        ("2026-07-01T09+05:45", "2026-07-01 03:15:00"),
        ("@1000000123", "2001-09-09 01:48:43"),
        ("2026-07-01-14:03", "2026-07-01 12:03:00"),
        ("now", "2026-11-21 14:00:00"),
        ("now-10m", "2026-11-21 13:50:00"),
        ("-10min", "2026-11-21 13:50:00"),
        ("1w ago", "2026-11-14 14:00:00"),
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
        ("2026-07-01 14:03 PST", "unknown or ambiguous"),
        ("14:03 UTC+1", "unknown or ambiguous"),
        ("14:03 pm", "between 1 and 12"),
        ("2026-11-20 14:00-14:10", "not a range"),
        ("2026-11-20 09:00-10:00", "not a range"),
        ("2026-11-19 23:30-01:00", "not a range"),
        ("yesterday 9:00-10", "not a range"),
        ("20260101-20260102", "expected a time such as"),
        ("2026-11-19 14.03", "expected a time such as"),
        ("2026-11-19T14-03", "expected a time such as"),
        ("2026-11-19T14:03.5", "expected a time such as"),
        ("09:00 - 10:00", "not a range"),
        ("now-1h to now", "not a range"),
        ("now-1d/d", "its start or its end"),
        ("2026-11-20T14:00-13:00", "no time zone has the offset"),
        ("2026-11-20T14:00+14:30", "no time zone has the offset"),
        ("2026-11-20T09:00-09:10", "no time zone has the offset"),
        ("1000081234", "may be a revision"),
        ("Mon Nov 20 10:00:00 UTC 2026", "is a Friday, not a Monday"),
        ("Nov 22 10:00:00", "in the future"),
        ("[ 5123.456789]", "expected a time such as"),
        ("now-1M", "months and years are no units"),
        ("2026-11-20", "needs a time of day"),
        ("2026-02-30 10:00", "day"),
        ("25:00", "hour"),
        ("99999d ago", "before 1970"),
        ("81234", "expected a time such as"),
        ("03/04/2026 10:00", "ambiguous; write 2026-03-04 or 2026-04-03"),
        ("1 month ago", "months and years are no units"),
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
    assert parse_moment_choice("LATEST", None, now=NOW) == MomentChoice()
    assert parse_moment_choice("1m ago", None, now=NOW) == MomentChoice(time=NOW - 60)
    assert parse_moment_choice(None, 7, now=NOW) == MomentChoice(revision=7)


@pytest.mark.parametrize(("at", "revision"), [("latest", 7), (None, 0), (None, -1), (None, 2**63), ("", None)])
def test_two_moments_or_an_empty_one_are_refused(at: str | None, revision: int | None) -> None:
    with pytest.raises(BadInput):
        parse_moment_choice(at, revision, now=NOW)


PRINTED_AT = 1798429200
PRINTED_FORMS = {
    "date": (
        "Mon Dec 28 03:40:00 UTC 2026",
        "Mon Dec 28 00:40:00 -03 2026",
        "Mon Dec 28 12:40:00 JST 2026",
        "Mon Dec 28 04:40:00 AM CET 2026",
        "Mon 28 Dec 2026 04:40:00 AM CET",
        "Mon, 28 Dec 2026 09:25:00 +0545",
        "2026-12-28T04:40:00,000000000+01:00",
        "2026-12-28T00:40-03:00",
        "2026-12-28 00:40:00-03:00",
        "12/28/26 04:40:00",
        "20261228044000",
        "2026-12-28_04-40-00",
        "1798429200",
        "1798429200000000000",
    ),
    "journald": (
        "Dec 28 04:40:00",
        "Dec 28 04:40:00.000000",
        "Mon 2026-12-28 04:40:00 CET",
        "2026-12-28T04:40:00+0100",
        "1798429200.000000",
        "1798429200000000",
        "Mon 2026-12-28 03:40:00 UTC; 1h 5min ago",
    ),
    "Go": (
        "2026-12-28 03:40:00 +0000 UTC m=+0.000951719",
        "2026-12-27 21:40:00 -0600 CST",
        "2026-12-28 00:40:00 -0300 -03",
        "Mon Dec 28 04:40:00 2026",
        "28 Dec 26 04:40 CET",
        "Monday, 28-Dec-26 03:40:00 UTC",
        "12/28 04:40:00AM '26 +0100",
        "2026/12/28 04:40:00",
        "I1228 04:40:00.000000",
        '"2026-12-28T03:40:00.000000Z"',
    ),
    "Grafana": (
        "1798429200000",
        "2026-12-28T03:40:00.000Z",
        "12/28 04:40",
        "12/28/2026, 4:40:00 AM",
        "now-7d",
    ),
    "Quorate": (
        "20261228T034000Z",
        "20261228T034000Z-1000",
        "prod/cdf818194e3a8c32/20261228T034000Z-81234",
        format_operation_id("replace-member", PRINTED_AT * 1000, 7),
        format_zoned_time(PRINTED_AT, BERLIN),
    ),
}


@pytest.mark.parametrize("text", [text for texts in PRINTED_FORMS.values() for text in texts])
def test_time_that_a_program_has_printed_is_read_in_the_next_year(text: str) -> None:
    assert parse_past_time(text, option="--at", now=PRINTED_AT + 7 * 86400, zone=BERLIN) == PRINTED_AT


def test_ambiguous_abbreviation_of_the_own_zone_means_that_zone() -> None:
    assert parse_past_time("08:00 CST", option="--at", now=NOW, zone=ZoneInfo("America/Chicago")) == NOW


@pytest.mark.parametrize("text", ["2024-03-01", "20240301", "2024-W09-5", "2024-03-01 00", "1 Mar 2024 01:00 CET"])
def test_time_of_an_import_is_in_utc_and_may_be_a_date(text: str) -> None:
    assert parse_snapshot_time(text) == datetime(2024, 3, 1, tzinfo=UTC).timestamp()


@pytest.mark.parametrize("name", ["restore-test", "restore-01jd0000000000000000000000"])
def test_name_without_a_ulid_has_no_time(name):
    with pytest.raises(ValueError, match="has no ULID"):
        parse_operation_time(name)
