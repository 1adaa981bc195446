"""Whether a snapshot stream goes on, is drained into a file, or ends, for the room below its member's quota."""

from dataclasses import replace

import pytest

from quorate.etcd.defragmentation import parse_quota_flag
from quorate.etcd.stream_room import (
    SizeReading,
    StreamRoom,
    StreamVerdict,
    choose_look_pause_s,
    explain_ended_stream,
    judge_stream,
)
from quorate.monitoring.metrics import RunOutcome, sample_failed_backups
from quorate.monitoring.notification_messages import build_run_notifications

MIB = 1 << 20
GO_ON, DRAIN, END = StreamVerdict


def build_room(*, db, free=0, quota=2048, growth=0.0, rate=3.0, age_s=10) -> StreamRoom:
    """Sizes are in MiB, and rates in MiB/s. The writes use the free pages first."""
    in_use = [db - free + growth * at for at in range(age_s + 1)]
    readings = [
        SizeReading(at, int(max(db, used) * MIB), int(used * MIB), int(rate * at * MIB))
        for at, used in enumerate(in_use)
    ]
    return StreamRoom(readings, quota * MIB, age_s)


ROOMS = {
    "fast store": (build_room(db=1200, growth=1, rate=100), GO_ON),
    "slow store, much room": (build_room(db=1200, quota=8192, growth=0.2, age_s=100), GO_ON),
    "slow store, little room": (build_room(db=1900, growth=0.2, age_s=20), DRAIN),
    "the same file with free pages": (build_room(db=1900, free=1000, growth=0.2, age_s=20), GO_ON),
    "store that has hung for a second": (build_room(db=1200, growth=1, rate=0, age_s=1), GO_ON),
    "store that has hung for long": (build_room(db=1200, growth=1, rate=0, age_s=20), DRAIN),
    "nearly full and idle": (build_room(db=2047.9), DRAIN),
    "above the quota and idle": (build_room(db=2049), DRAIN),
    "above the quota and growing": (build_room(db=3000, growth=0.2, rate=100), DRAIN),
    "nearly full with heartbeats": (build_room(db=2040, growth=0.2, rate=200, age_s=5), DRAIN),
    "full file with free pages": (build_room(db=2047.9, free=1000, growth=1, rate=100), GO_ON),
    "room for a moment": (build_room(db=1900, growth=12.5), END),
    "room for a moment, and less is needed": (build_room(db=1900, growth=12.5, rate=189.9), DRAIN),
    "unknown quota, fast store": (build_room(db=1200, quota=0, growth=0.2, rate=100), GO_ON),
    "unknown quota, slow store": (build_room(db=1200, quota=0, growth=12.5), DRAIN),
    "no quota": (build_room(db=1900, quota=-1, growth=50), GO_ON),
}


@pytest.mark.parametrize("name", ROOMS)
def test_stream_is_judged_by_its_room_and_its_pace(name):
    room, verdict = ROOMS[name]
    assert judge_stream(room, may_end=True) is verdict


def test_required_snapshot_and_one_under_nospace_are_only_drained():
    room = build_room(db=1900, growth=12.5)
    assert judge_stream(room, may_end=False) is DRAIN
    alarmed = replace(room, readings=[*room.readings[:-1], replace(room.readings[-1], has_nospace=True)])
    assert judge_stream(alarmed, may_end=True) is DRAIN


def test_free_pages_that_no_write_can_use_are_no_room():
    readings = [SizeReading(at, (1900 + 13 * at) * MIB, (900 + 13 * at) * MIB, at * MIB) for at in range(11)]
    assert judge_stream(StreamRoom(readings, 2048 * MIB, 10), may_end=True) is END


def test_one_large_commit_at_the_start_does_not_end_the_stream():
    readings = [SizeReading(0, 32 * MIB, 32 * MIB, 0), SizeReading(0.1, 33 * MIB, 33 * MIB, 0)]
    assert judge_stream(StreamRoom(readings, 40 * MIB, 0.1), may_end=True) is DRAIN


def test_stream_of_a_member_that_answers_late_ends_earlier():
    room = build_room(db=1900, growth=10)
    assert [judge_stream(replace(room, look_s=look_s), may_end=True) for look_s in (0.01, 2)] == [DRAIN, END]


def test_growth_is_taken_to_continue_while_the_member_does_not_answer():
    room = build_room(db=1900, growth=2)
    assert [judge_stream(replace(room, now=now), may_end=True) for now in (20, 63)] == [DRAIN, END]


@pytest.mark.parametrize("growth", [0.05, 1, 30, 100])
@pytest.mark.parametrize("free", [0, 50])
def test_stream_that_hangs_ends_below_the_quota_although_growth_jumps_after_the_free_pages(growth, free):
    room = StreamRoom([SizeReading(0, 1900 * MIB, (1900 - free) * MIB, 0)], 2048 * MIB, 0)
    while judge_stream(room, may_end=True) is not END:
        last, pause_s = room.readings[-1], choose_look_pause_s(room)
        used = last.in_use_bytes + int(pause_s * growth * MIB / (10 if last.in_use_bytes < last.db_bytes else 1))
        room.readings.append(SizeReading(last.at + pause_s, max(used, last.db_bytes), used, 0))
        room = replace(room, now=last.at + pause_s)
    assert room.readings[-1].db_bytes < 2046 * MIB


@pytest.mark.parametrize(
    ("flags", "quota_bytes"),
    [({}, 2048 * MIB), ({"quota-backend-bytes": "1000"}, 1000), ({"quota-backend-bytes": "$QUOTA"}, 0)],
)
def test_quota_is_read_from_the_flags(flags, quota_bytes):
    assert parse_quota_flag(flags) == quota_bytes


def test_ended_backup_raises_a_critical_alert_with_the_way_out_until_the_next_backup():
    error = explain_ended_stream(build_room(db=1900, growth=12.5), "b", "")
    run = RunOutcome("prod", "backup", "failed", 200.0, why=str(error), error=error.kind)
    (notification,) = build_run_notifications([run])
    assert (notification.severity, error.retryable) == ("critical", False)
    assert "`quorate maintain`" in notification.why
    assert error.next == "quorate page QuorateBackupNearQuota"

    def sample(failure, succeeded_at):
        samples = sample_failed_backups([failure], {"prod": succeeded_at})
        return next(each.value for each in samples if each.name == "quorate_snapshot_near_quota")

    assert [sample(run, 100.0), sample(run, 300.0), sample(replace(run, error="denied"), 100.0)] == [1, 0, 0]
