"""Canary writes: raise the revision above every served one, if the restore tool cannot do it."""

from quorate.cluster.state import ClusterState

# Measured through the tunnel, 1,000 in flight: 3,000 to 4,200 a second (lab, etcd 3.4.23, three members on two
# cores), and 5,600 without the tunnel. So 200,000 writes take at most 67 s. The step `verify` allows nine times as
# long, because another lab with the same cores did not complete 160,000 in 120 s.
PUTS_PER_S = 3_000
# Measured through a tunnel to three members on two cores: 3,300 puts a second with 500, 3,900 with 1,000, 4,100 with
# 2,000 in flight. One at a time, each would cost a round trip and an fsync.
PUTS_IN_FLIGHT = 1_000
PUTS_MAX = 200_000
CANARY_S = 600.0

# Revisions that may have been served without being observed.
UNHEARD_REVISIONS = 10_000  # by members ahead of those that answer, or written between the last look and the stop
WRITTEN_REVISIONS = 50_000  # by a working cluster until it is stopped: one minute at 800 writes a second
UNKNOWN_REVISIONS = 100_000  # if only backups and records show the last revision: one hour at 28 writes a second


def compute_revision_mark(seen: ClusterState) -> int:
    """Return the revision to exceed before clients are admitted."""
    if is_revision_unknown(seen):
        return seen.high_water() + UNKNOWN_REVISIONS
    return seen.high_water() + (WRITTEN_REVISIONS if seen.has_quorum else UNHEARD_REVISIONS)


def is_revision_unknown(seen: ClusterState) -> bool:
    """Tell whether every answering member is behind a backup or restore on record."""
    return max((etcd.revision for etcd in seen.answering.values()), default=0) < seen.high_water()


def count_canary_writes(seen: ClusterState, revision: int) -> int:
    """Count the writes needed from a snapshot's revision on."""
    return compute_revision_mark(seen) + 1 - revision


def is_canary_practical(seen: ClusterState, revision: int) -> bool:
    return count_canary_writes(seen, revision) <= PUTS_MAX


def describe_canary_writes(seen: ClusterState, revision: int) -> str:
    """Describe the canary writes for the plan, with the estimate behind them."""
    number = count_canary_writes(seen, revision)
    guess = (
        f", {UNKNOWN_REVISIONS} of them as a reserve, since no member reports its present revision"
        if is_revision_unknown(seen)
        else ""
    )
    return (
        f"the restore tool cannot raise the revision: {number} canary writes raise it above {seen.high_water()} "
        f"before clients are admitted{guess}; on a local link, this takes about {max(1, number // PUTS_PER_S)} s more"
    )


def find_overtaken_mark(mark: int, now: int) -> str:
    """Return why a plan's mark is too low by now, or "". Checked last before anything stops."""
    if now + UNHEARD_REVISIONS <= mark:
        return ""
    return f"the cluster is now at revision {now}, too close to {mark}, which this plan would pass"
