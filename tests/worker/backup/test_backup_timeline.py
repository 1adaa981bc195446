"""The commands that are offered for a time, a backup or a burst of deletions."""

import time

import pytest

from quorate.common.times import format_iso_time
from quorate.continuous import log_index
from quorate.continuous.log_index import limit_search
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.continuous.kubernetes_changes import SECRET_VALUE
from tests.support.report.sample_history import store_backup, store_day
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.backup.timeline import (
    choose_named_backup,
    find_restore_point,
    read_log_coverage,
    read_stored_backups,
    search_bursts,
)


@pytest.fixture
def cli(tmp_path, capsys):
    return InProcessCli(tmp_path, capsys)


@pytest.fixture
def day(cli):
    return store_day(cli.root / "store")


def read_store(cli, store=""):
    wiring = Wiring(load_settings(cli.config), chain="test")
    backups = read_stored_backups(wiring, "demo", store)
    return wiring, backups, read_log_coverage(wiring, backups)


def search_day(cli, day):
    wiring, backups, log = read_store(cli)
    return search_bursts(wiring, backups, log, limit_search(log.index, since=day.start, until=time.time()))


def list_deletions(search):
    return [each for each in search.bursts if each.burst.is_deletion]


def test_time_in_the_log_is_restored_with_at(cli, day):
    point = find_restore_point(*read_store(cli, "here"), day.get_time(0.25))
    assert str(point.advice) == f"quorate restore demo --at {format_iso_time(day.get_time(0.25))} --store here"
    assert (point.backup.id, point.moment.revision) == (day.backups[0], 42)


def test_time_in_a_gap_gives_the_last_backup_that_counts_and_the_reason(cli, day):
    point = find_restore_point(*read_store(cli), day.get_time(10.5))
    assert str(point.advice) == f"quorate restore demo --snapshot {day.backups[9]}"
    assert "etcd has compacted" in point.notes[0]
    assert "--revision" in point.second_choice.arguments


def test_time_before_every_backup_gives_no_restore(cli, day):
    assert not find_restore_point(*read_store(cli), day.get_time(-1)).advice


def test_store_without_a_log_gives_the_last_backup_before_the_time(cli):
    ids = [store_backup(cli.root / "store", 1_790_000_000 + 100 * each, 41 + each) for each in range(3)]
    assert find_restore_point(*read_store(cli), 1_790_000_199).advice.arguments[-1] == ids[1]


def test_suspect_backup_is_never_offered(cli, day):
    point = choose_named_backup(read_store(cli)[1], day.backups[10])
    assert point.backup.id == day.backups[9]
    assert "71 % fewer keys" in point.notes[0]


def test_search_keeps_deletions_by_people_and_no_value(cli, day):
    search = search_day(cli, day)
    assert [each.burst.total for each in list_deletions(search)] == [3, 400, 1]
    assert str(list_deletions(search)[0].undo).endswith(f"--namespace shop --deletion {day.namespace_revision}")
    assert SECRET_VALUE.decode() not in repr(search)


@pytest.mark.parametrize(("limit", "value"), [("SEGMENTS", 7), ("REVISIONS", 50)])
def test_search_of_a_large_log_covers_the_newest_part_and_says_so(cli, day, monkeypatch, limit, value):
    monkeypatch.setattr(log_index, f"SEARCH_{limit}_MAX", value)
    search = search_day(cli, day)
    assert [each.burst.total for each in list_deletions(search)] == [3]
    assert day.get_time(15) < search.span.since < day.get_time(16)


def test_damaged_segment_is_reported_and_the_search_goes_on(cli, day):
    (cli.root / "store" / read_store(cli)[2].index.chains[0].cover[1].key).write_bytes(b"damaged")
    search = search_day(cli, day)
    assert (len(search.damaged), len(list_deletions(search))) == (1, 3)
