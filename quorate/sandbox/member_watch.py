"""Decide from readings of the cluster when a sandbox has to leave the node of a member."""

from dataclasses import dataclass

from quorate.errors import NoAnswer
from quorate.etcd.disk_latency import DiskStats, compute_mean_fsync_s, has_enough_fsyncs, is_disk_slow
from quorate.etcd.members import EtcdStatus, MemberStatuses
from quorate.etcd.membership import find_leader, find_spare_problem
from quorate.sandbox.member_choice import MemberPlacement

BAD_READINGS_MAX = 3  # in a row; a single slow write or an election ends nothing
STALLED_S = 1.0  # a few fsyncs that take so long together are enough to call a disk slow


@dataclass(frozen=True, slots=True)
class DiskVerdict:
    """What one reading says about the member's disk."""

    problem: str = ""  # how slow the disk is, if it is slow
    is_known: bool = True


UNKNOWN_DISK = DiskVerdict(is_known=False)


@dataclass(slots=True)
class MemberReadings:
    """The readings so far. Each fsync counts in only one of them, so one slow fsync makes one bad reading."""

    placement: MemberPlacement
    judged_disk: DiskStats | None = None  # the fsyncs up to this reading have been judged
    last_disk: DiskStats | None = None
    last_leader_index: int = 0
    slow_readings: int = 0
    needed_readings: int = 0

    def judge_reading(self, disk: DiskStats | None, statuses: MemberStatuses) -> str:
        """Add a reading, and say why the sandbox has to end; "" if it may go on."""
        verdict = self._judge_disk(disk, statuses[self.placement.member])
        leader = find_leader(statuses)
        self.last_disk, self.last_leader_index = disk, leader.raft_index if leader else 0
        if verdict.is_known:
            self.slow_readings = self.slow_readings + 1 if verdict.problem else 0
        if verdict.problem and self.slow_readings >= BAD_READINGS_MAX:
            return verdict.problem
        spare_problem = find_spare_problem(self.placement.member, statuses)
        self.needed_readings = self.needed_readings + 1 if spare_problem else 0
        return spare_problem if self.needed_readings >= BAD_READINGS_MAX else ""

    def _judge_disk(self, disk: DiskStats | None, status: EtcdStatus | NoAnswer) -> DiskVerdict:
        if disk is None:
            return UNKNOWN_DISK
        before = self.judged_disk
        if before is None or disk.fsyncs < before.fsyncs:  # the member has restarted
            self.judged_disk = disk
            return UNKNOWN_DISK
        # etcd counts an fsync when it ends. So a disk that hangs shows only as a member that falls behind.
        is_behind = isinstance(status, EtcdStatus) and status.raft_applied < self.last_leader_index
        if is_behind and self.last_disk and self.last_disk.fsyncs == disk.fsyncs:
            return DiskVerdict(
                f"a write to disk does not end in the etcd of {self.placement.member}, which falls behind"
            )
        if not can_judge_disk(before, disk):
            return UNKNOWN_DISK
        self.judged_disk = disk
        return DiskVerdict(find_disk_problem(self.placement, before, disk))


def can_judge_disk(before: DiskStats, now: DiskStats) -> bool:
    """Tell whether there were enough fsyncs between two readings, or a few that took very long."""
    return has_enough_fsyncs(before, now) or (
        now.fsyncs > before.fsyncs and now.fsyncs_s - before.fsyncs_s >= STALLED_S
    )


def find_disk_problem(placement: MemberPlacement, before: DiskStats, now: DiskStats) -> str:
    """Say how slow the member's disk has become between two readings; "" if it is not slow."""
    mean_s, usual_s = compute_mean_fsync_s(before, now), placement.usual_fsync_s or 0.0
    if not is_disk_slow(usual_s, mean_s):
        return ""
    earlier = f", and took {1000 * usual_s:.1f} ms before" if usual_s else ""
    return f"a write to disk takes the etcd of {placement.member} {1000 * mean_s:.0f} ms{earlier}"
