"""Date the end of a cluster's writes in the same way at each look, so that its loss does not grow between looks."""

from quorate.cluster.answers import get_answer
from quorate.cluster.state import ClusterState, WriteStop
from quorate.database.wal import LogPosition
from quorate.etcd.data_loss import choose_stop_time, find_stop_time

# After so long without a look, the cluster may have been repaired and lost again. Only a log would show that.
VALID_S, VALID_WITHOUT_LOG_S = 3600.0, 300.0


def find_write_stop(seen: ClusterState, earlier: WriteStop | None = None) -> WriteStop | None:
    """Return since when the cluster takes no writes; None if it may take some.

    The time of an earlier look counts if no member's log has changed since. A cluster can be repaired and lost again
    between two samples of the clock, so no time counts after which the cluster is known to have served.
    """
    if seen.has_quorum or not seen.is_write_stop_seen:
        return None
    follower, now = seen.writes.follower, seen.asked_at
    unserved_since = follower.unserved_since if follower and not follower.is_stale(now) else 0.0
    served_at = find_last_service(seen)
    times = (find_stop_time(get_answer(seen.writes.samples, ()), now), choose_stop_time(unserved_since, now))
    stopped_at = next((each for each in times if each > served_at), now)
    log_ends = list_log_ends(seen)
    valid_s = VALID_S if log_ends else VALID_WITHOUT_LOG_S
    if earlier and earlier.log_ends == log_ends and 0 <= now - earlier.seen_at <= valid_s:
        stopped_at = min(stopped_at, earlier.stopped_at if earlier.stopped_at > served_at else now)
    return WriteStop(stopped_at, seen_at=now, log_ends=log_ends)


def find_last_service(seen: ClusterState) -> float:
    """Return the last time at which a backup, the change log or a restore shows a quorum; 0 if there is none."""
    moment = get_answer(seen.writes.latest_moment, None)
    # A backup without a quorum, or with a wrong clock, is degraded.
    times = [each.complete_at for each in seen.counting if each.outcome == "verified" and not each.is_imported]
    times += [link.ended_at for link in seen.lineages if link.is_admitted]
    return max(
        (each for each in (*times, moment.not_before if moment else 0.0) if each <= seen.asked_at), default=0.0
    )


def is_stop_current(stop: WriteStop, *, answered_at: float, now: float) -> bool:
    """Tell whether a stop still holds for somebody who sees no node, and has last heard a member at `answered_at`."""
    return answered_at <= stop.seen_at <= now <= stop.seen_at + VALID_WITHOUT_LOG_S


def list_log_ends(seen: ClusterState) -> dict[str, tuple[str, int]]:
    positions = seen.log_positions.items()
    return {name: (each.cluster_id, each.index) for name, each in positions if isinstance(each, LogPosition)}
