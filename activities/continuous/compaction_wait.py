"""Wait for the change log before a compaction, which removes the revisions that the follower has not read yet."""

from collections.abc import Callable

from activities.engine.deadlines import start_deadline
from quorate.common.converge import Clock, Heartbeat
from quorate.continuous.follower_state import FollowerState

WAIT_S = 30.0  # a full cluster accepts no writes meanwhile, and a gap is less harm than that
POLL_S = 0.2

ReadFollowerState = Callable[[str], FollowerState | None]  # by cluster; None if it has no follower


def read_no_follower(_cluster: str) -> None:
    return None


def wait_for_log(
    read_state: ReadFollowerState, cluster: str, revision: int, *, is_urgent: bool, clock: Clock, tick: Heartbeat
) -> tuple[int, str]:
    """Wait until the log has this revision. Return the revision to compact to, and a warning or "".

    If the log does not get there in time, only an urgent compaction may remove what the log lacks.
    """
    asked_at, deadline = clock.time(), start_deadline(clock, WAIT_S, tick)
    while (state := read_state(cluster)) and not state.is_stale(clock.time()):
        if state.has_revision(revision, asked_at):
            break
        if deadline.is_over:
            delay = f"the change log is still at revision {state.stored_revision} after {WAIT_S:.0f} s"
            if is_urgent:
                return revision, f"{delay}, so the compaction to revision {revision} may leave a gap in it"
            return state.stored_revision, f"{delay}, so etcd keeps the later revisions"
        deadline.pause(f"wait until the change log has revision {revision}", POLL_S)
    return revision, ""
