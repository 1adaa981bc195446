"""Records by period and cluster, their recovery times, and the archive of their reports."""

import io
import json
from datetime import UTC, date, datetime
from zipfile import ZipFile

import pytest

from quorate.common.errors import BadInput, Refusal
from quorate.common.operation_ids import parse_operation_time
from quorate.report.trends import RecoverySummary, summarize_months
from quorate.runbooks.row import DrillVerdict
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.report.sample_history import DAY_S, RESTORE, copy_real_records, record_drill
from tests.support.report.sample_reports import report_from_record
from worker.inventory_file import load_settings
from worker.service.console.record_selection import RecordFilter, select_records
from worker.service.records import report_archive
from worker.service.records.operation_history import OperationHistory

MARCH = datetime(2026, 3, 1, tzinfo=UTC).timestamp()


@pytest.fixture
def settings(tmp_path, capsys):
    return load_settings(InProcessCli(tmp_path, capsys).with_sandbox().config)


def select(settings, **wanted):
    records = OperationHistory(settings.operations).read_operations()
    return select_records(records, RecordFilter(**wanted), settings.inventory)


def build_archive(settings, names):
    records = OperationHistory(settings.operations).read_operations()
    return ZipFile(io.BytesIO(report_archive.build_report_archive(settings, records, names, "kim")))


def test_period_includes_both_of_its_days_and_only_the_cluster(settings):
    names = [record_drill(settings.operations, MARCH + each, 20) for each in (-1, 0, 2 * DAY_S - 1, 2 * DAY_S)]
    record_drill(settings.operations, MARCH + 5, 20, cluster="other")
    selection = select(settings, first_day=date(2026, 3, 1), last_day=date(2026, 3, 2), cluster="demo")
    assert selection.operations == [names[2], names[1]]


def test_damaged_trail_is_counted_even_if_its_kind_is_not_listed(settings):
    copy_real_records(settings.operations)
    chain = next(settings.operations.glob("backup-*/audit/*.jsonl"))
    chain.write_text(chain.read_text().replace('"intent"', '"other"', 1))
    selection = select(settings)
    assert (len(selection.operations), selection.whole_count, selection.damaged_count) == (2, 2, 1)
    assert select(settings, only_damaged=True).operations == [chain.parents[1].name]


def test_recovery_time_of_a_restore_is_that_of_its_report(settings):
    copy_real_records(settings.operations)
    assert (report_from_record(RESTORE).rto.most_s, select(settings).recoveries) == (None, [])
    assert select(settings).untimed_count == 1
    file = settings.operations / RESTORE / "outcome.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), "served_until": parse_operation_time(RESTORE) - 60}))
    (recovery,) = select(settings).recoveries
    assert select(settings).untimed_count == 0
    assert recovery.rto_s == pytest.approx(report_from_record(RESTORE).rto.least_s + 60, abs=0.01)


def test_month_counts_failures_beside_the_times_and_a_drill_with_its_restore_once(settings):
    copy_real_records(settings.operations)
    for number, took_s in enumerate((10, 30, 1000)):
        record_drill(settings.operations, MARCH + number, took_s)
    record_drill(settings.operations, MARCH + 9, 1, verdict=DrillVerdict.FAILED, operations=[RESTORE])
    assert summarize_months(select(settings).recoveries) == {date(2026, 3, 1): RecoverySummary(3, 1, 1, 30, 1000)}


def test_archive_names_a_record_that_has_no_report(settings):
    good, bad = record_drill(settings.operations, MARCH, 5), record_drill(settings.operations, MARCH + 1, 5, clock=7)
    archive = build_archive(settings, [good, bad])
    assert archive.namelist() == [f"{good}.html", "signing.pub", "README.txt"]
    assert f"MISSING {bad}" in archive.read("README.txt").decode()


@pytest.mark.parametrize(
    ("limit", "error"), [("REPORTS_MAX", BadInput), ("BYTES_MAX", Refusal), ("TIMEOUT_S", Refusal)]
)
def test_archive_beyond_a_limit_is_refused_and_not_cut(settings, monkeypatch, limit, error):
    monkeypatch.setattr(report_archive, f"ARCHIVE_{limit}", 0)
    with pytest.raises(error, match="choose a shorter period"):
        build_archive(settings, [record_drill(settings.operations, MARCH + each, 5) for each in range(2)])
