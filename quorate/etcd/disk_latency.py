"""Detect that a member's disk is overloaded by comparing its WAL fsync time with the time before."""

from dataclasses import dataclass

WINDOW_S = 2.0  # between two readings
BEFORE_S = 2.0  # how long a member is observed before it sends, if its usual time is not known
FSYNCS_MIN = 8  # with fewer the mean is meaningless
SLOWDOWN_FACTOR = 2.0  # above it a disk counts as slow
SLOW_FSYNC_S = 0.010  # etcd's own limit for a disk. Below it no disk is slow: a rise from 0.5 to 1 ms is noise
HALVINGS = 3  # of the stream's rate; if the disk is still slow after them, the stream is stopped


@dataclass(frozen=True, slots=True)
class DiskStats:
    """Counters of a member since its start."""

    fsyncs: int
    fsyncs_s: float  # sum of all
    defragmenting: bool = False
    quota_bytes: int = 0  # of the database; 0 = unknown


NO_FSYNCS = DiskStats(0, 0.0)


def has_enough_fsyncs(before: DiskStats, now: DiskStats) -> bool:
    """Tell whether there are enough fsyncs for a mean; after a restart of the member the counter is lower."""
    return now.fsyncs - before.fsyncs >= FSYNCS_MIN


def compute_mean_fsync_s(before: DiskStats, now: DiskStats) -> float:
    return (now.fsyncs_s - before.fsyncs_s) / (now.fsyncs - before.fsyncs)


def compute_usual_fsync_s(before: DiskStats, now: DiskStats) -> float | None:
    """Return the usual fsync time, without a stream.

    If there were few writes, use the mean since the member's start; None if that has too few too.
    """
    for since in (before, NO_FSYNCS):
        if has_enough_fsyncs(since, now):
            return compute_mean_fsync_s(since, now)
    return None


def is_disk_slow(usual: float | None, mean: float) -> bool:
    return usual is not None and mean >= max(SLOWDOWN_FACTOR * usual, SLOW_FSYNC_S)
