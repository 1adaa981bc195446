"""A sandbox leaves a member whose disk stays slow, and stays on one that had a bad moment."""

from collections.abc import Iterable
from dataclasses import replace

import pytest

from quorate.common.errors import NoAnswer
from quorate.drill.sandbox.etcd_server import MemberLimits
from quorate.drill.sandbox.member_choice import MemberPlacement, MemberReadings
from quorate.etcd.latencies import DiskStats
from quorate.etcd.members import EtcdStatus, ListedMember

PLACEMENT = MemberPlacement("b", MemberLimits(2**30, 100, 2**20), 2**20, usual_fsync_s=0.002)
MEMBERS = tuple(ListedMember(each, each, (), ()) for each in "abc")
# Between two readings: the fsyncs that end, their seconds, and the entries that the leader adds.
Window = tuple[int, float, int]
FAST, SLOW, ONE_STALL, HANG, IDLE = (100, 0.2, 100), (40, 1.9, 100), (30, 3.5, 100), (0, 0.0, 100), (0, 0.0, 0)


def build_statuses(leader_index: int = 0, member_index: int = 0) -> dict[str, EtcdStatus | NoAnswer]:
    leader = EtcdStatus("c1", "a", "3.6.4", 9, 2, leader_index, leader_index, "a", 1, 1, members=MEMBERS)
    member = replace(leader, member_id="b", raft_index=member_index, raft_applied=member_index)
    return {"a": leader, "b": member, "c": replace(leader, member_id="c")}


def watch_disk(windows: Iterable[Window], placement: MemberPlacement = PLACEMENT) -> str:
    """Return the first reason to end the sandbox. The member catches up whenever an fsync ends."""
    watch, disk, leader_index, member_index = MemberReadings(placement), DiskStats(1000, 2.0), 0, 0
    for fsyncs, took_s, entries in (IDLE, *windows):
        disk, leader_index = DiskStats(disk.fsyncs + fsyncs, disk.fsyncs_s + took_s), leader_index + entries
        member_index = leader_index if fsyncs else member_index
        if reason := watch.judge_reading(disk, build_statuses(leader_index, member_index)):
            return reason
    return ""


@pytest.mark.parametrize(
    "windows",
    [
        [FAST, HANG, ONE_STALL, FAST] * 5,
        [(1, 1.5, 1), *[IDLE] * 9, *[(2, 0.004, 2)] * 20],
        [SLOW, SLOW, FAST] * 5,
        [IDLE] * 20,
        [(100, 0.9, 100)] * 20,
    ],
    ids=["one-slow-fsync", "one-slow-fsync-of-an-idle-cluster", "short-bursts", "no-writes", "below-10-ms"],
)
def test_sandbox_stays_while_the_disk_recovers(windows: list[Window]) -> None:
    assert watch_disk(windows) == ""


@pytest.mark.parametrize(
    "windows",
    [[SLOW] * 3, [(2, 0.1, 2)] * 12, [(1, 2.0, 1)] * 3, [HANG] * 4, [HANG, ONE_STALL] * 3],
    ids=["busy", "few-writes", "seconds-each", "hangs", "hangs-again-and-again"],
)
def test_sandbox_ends_if_the_disk_stays_slow(windows: list[Window]) -> None:
    assert watch_disk([FAST, *windows]).startswith("a write to disk")


def test_disk_that_was_always_slow_does_not_end_the_sandbox() -> None:
    assert watch_disk([SLOW] * 9, replace(PLACEMENT, usual_fsync_s=0.04)) == ""


def test_sandbox_ends_if_the_quorum_needs_the_member_three_times_in_a_row() -> None:
    watch, healthy = MemberReadings(PLACEMENT), build_statuses()
    needed = healthy | {"c": NoAnswer("down")}
    reasons = [watch.judge_reading(None, each) for each in (needed, needed, healthy, needed, needed, needed)]
    assert reasons == [*[""] * 5, "a quorum needs 2 healthy voters, and there are 1 beside b"]
