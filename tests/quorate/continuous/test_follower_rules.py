"""The decisions of the follower, and its settings."""

import math
from dataclasses import replace
from typing import Any

import pytest
from pydantic import ValidationError

from activities.continuous.compaction_wait import WAIT_S, wait_for_log
from quorate.admission.inventory_edits import list_weakening_edits
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.follower_rules import (
    LOG_BYTES_MIN,
    MINORITY_WAIT_S,
    OUTGROWN_EVERY_S,
    KeyComparison,
    choose_new_history,
    find_backup_reason,
    is_outvoted,
)
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.leases import SHORTEST_S, LeaseTimes
from quorate.continuous.pacing import LATE_REST_S, PAUSE_S_MAX, ReadPace
from quorate.continuous.watch import FULL_BYTES, ClusterHead, ClusterSetup, HeadReading, HeadReadings, WriteBuffer
from quorate.etcd.members import ListedMember
from quorate.inventory.backup_policy import Backup
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from tests.support.backup.backup_steps import BackupRun
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import INVENTORY


def parse_with(continuous: str) -> Inventory:
    text = INVENTORY.format(state="/state", store="/store")
    return parse_inventory(
        text.replace("{store: here}", f"{{store: here, continuous: {continuous}}}"), "quorate.yaml"
    )


def make_put(revision: int, key: bytes, value: bytes = b"", lease: int = 0) -> Transaction:
    return Transaction(revision, (Change(key, value, revision, 1, lease),), 0.0, 0.0)


@pytest.mark.parametrize(
    ("old", "new", "waits"),
    [("on", "off", True), ("on", "{keep: 1d}", True), ("on", "{every: 5s, keep: 8d}", False), ("off", "on", False)],
)
def test_only_an_edit_that_loses_moments_waits_for_a_reload(old: str, new: str, *, waits: bool) -> None:
    assert bool(list_weakening_edits(parse_with(old), parse_with(new))) is waits


@pytest.mark.parametrize("value", ["yes please", {"keep": "7m"}, {"every": 0}, {"every": math.nan}, {"spool_mib": 0}])
def test_unusable_continuous_setting_is_refused(value: Any) -> None:
    with pytest.raises(ValidationError):
        Backup(store="here", continuous=value)


def test_payload_without_continuous_lacks_the_key() -> None:
    assert "continuous" not in Backup(store="here").model_dump()


def test_write_takes_waiting_heartbeats_with_it() -> None:
    buffer = WriteBuffer()
    buffer.add_transaction(make_put(2, b"/registry/leases/kube-system/scheduler"), now=0, every_s=1)
    assert buffer.due_at == 60
    buffer.add_transaction(make_put(3, b"/app/events/1"), now=10, every_s=1)
    assert (10 < buffer.due_at < 11, buffer.first_write) == (True, 3)


def test_full_buffer_is_due_at_once() -> None:
    buffer = WriteBuffer()
    buffer.add_transaction(make_put(2, b"/registry/events/a", bytes(FULL_BYTES)), now=5, every_s=1)
    assert buffer.due_at == 5


def test_revision_lies_between_the_readings_around_it() -> None:
    readings = HeadReadings([HeadReading(1, 2, 10), HeadReading(3, 4, 10), HeadReading(50, 51, 30)])
    assert [readings.find_interval(each, arrival=60) for each in (10, 11, 30, 31)] == [
        (None, 2),
        (3, 51),
        (3, 51),
        (50, 60),
    ]
    assert [readings.find_complete_time(each) for each in (9, 29, 30)] == [None, 3, 50]


@pytest.mark.parametrize(("waited_s", "pauses"), [(0.0001, False), (0.002, True), (0.5, False)])
def test_watch_pauses_only_if_it_waits_briefly_for_each_answer(waited_s: float, *, pauses: bool) -> None:
    pace = ReadPace(every_s=3600)
    longest_s = max(pace.choose_pause_s(now=0, waited_s=waited_s, late_s=0) for _ in range(5))
    assert longest_s == (PAUSE_S_MAX if pauses else 0)


def test_watch_that_was_late_does_not_pause_for_some_time() -> None:
    pace = ReadPace(every_s=1)
    pauses = [
        pace.choose_pause_s(now=now, waited_s=0.002, late_s=late_s)
        for now, late_s in ((0, 1), (1, 0), (2, 0), (LATE_REST_S, 0))
    ]
    assert pauses == [0, 0, 0, PAUSE_S_MAX]


def test_late_lease_time_corrects_the_shortest() -> None:
    leases, first = LeaseTimes(), make_put(2, b"a", lease=7)
    leases.note_changes(first.changes)
    assert leases.attach_leases([first])[0].leases == ((7, SHORTEST_S),)
    leases.note_answer(7, 3600)
    later = leases.attach_leases([make_put(3, b"b"), make_put(4, b"c", lease=7)])
    assert [each.leases for each in later] == [((7, 3600),), ()]


def test_one_member_of_three_ends_a_chain_only_after_a_wait() -> None:
    alone = {"a": ClusterHead("wiped", 1)}
    assert choose_new_history(alone, members=3, waited_s=1) == ""
    assert choose_new_history(alone, members=3, waited_s=MINORITY_WAIT_S) == "a"
    majority = alone | {"b": ClusterHead("restored", 5), "c": ClusterHead("restored", 6)}
    assert choose_new_history(majority, members=3, waited_s=0) == "c"


@pytest.mark.parametrize(
    ("own", "answers", "expected"),
    [
        (ClusterHead("wiped", 3), 2, True),
        (ClusterHead("wiped", 3), 1, False),
        (ClusterHead("old", 120), 2, True),
        (ClusterHead("restored", 10**9), 2, False),
    ],
)
def test_majority_outvotes_a_lone_member_unless_that_was_restored(
    own: ClusterHead, answers: int, *, expected: bool
) -> None:
    assert is_outvoted(own, [ClusterHead("old", 100)] * answers, members=3) is expected


@pytest.mark.parametrize(
    ("live", "is_equal"),
    [
        ({b"old": 5, b"new": 11}, True),
        ({b"new": 11}, False),
        ({b"old": 12, b"new": 11}, False),
        ({b"gone": 6, b"new": 11}, False),
        ({b"old": 5, b"other": 4}, False),
    ],
)
def test_live_keys_are_compared_with_backup_and_log(live: dict[bytes, int], *, is_equal: bool) -> None:
    comparison = KeyComparison(backup_revision=10, expected_count=2)
    comparison.add_changes(11, (Change(b"new", b"", 11, 1), Change(b"gone")))
    # A compaction that has not finished leaves records which later ones have replaced or deleted.
    comparison.add_records(2, (Change(b"stale", b"", 2, 1), *(Change(key, b"", 2, 1) for key in live)))
    comparison.add_records(3, (Change(b"stale"),))
    for key, revision in sorted(live.items(), key=lambda each: each[1]):
        comparison.add_records(revision, (Change(key, b"", 2, 2),))
    assert comparison.is_equal is is_equal


def test_outgrown_log_needs_a_backup_at_most_once_in_15_minutes() -> None:
    run = BackupRun()
    run.carry_out()
    backup = run.manifest()
    members = tuple(ListedMember(each.id, each.name, each.peer_urls, (), each.learner) for each in backup.members)

    def needs_backup(log_bytes: int, db_bytes: int, age_s: float) -> bool:
        setup, now = ClusterSetup(members, "", db_bytes), backup.created_at.timestamp() + age_s
        return bool(find_backup_reason(backup, setup, backup_auth="", log_bytes=log_bytes, now=now))

    assert needs_backup(LOG_BYTES_MIN + 1, 1, OUTGROWN_EVERY_S)
    assert not needs_backup(LOG_BYTES_MIN + 1, 1, OUTGROWN_EVERY_S - 1)
    assert not needs_backup(LOG_BYTES_MIN, 1, OUTGROWN_EVERY_S)
    assert not needs_backup(LOG_BYTES_MIN + 1, 2 * LOG_BYTES_MIN, OUTGROWN_EVERY_S)


@pytest.mark.parametrize(
    ("stored_after_s", "is_urgent", "compacted"), [(3, False, 9), (math.inf, False, 5), (math.inf, True, 9)]
)
def test_compaction_waits_for_the_log_and_passes_it_only_if_urgent(
    stored_after_s: float, compacted: int, *, is_urgent: bool
) -> None:
    clock = ManualClock()
    start = clock.time()

    def read_state(cluster: str) -> FollowerState:
        state = FollowerState(cluster, clock.time(), stored_revision=5)
        return replace(state, stored_revision=9) if clock.time() >= start + stored_after_s else state

    revision, warning = wait_for_log(read_state, "demo", 9, is_urgent=is_urgent, clock=clock, tick=lambda _: None)
    assert (revision, bool(warning)) == (compacted, stored_after_s > WAIT_S)
    assert clock.time() - start == pytest.approx(min(stored_after_s, WAIT_S), abs=0.5)
