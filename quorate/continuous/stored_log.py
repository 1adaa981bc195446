"""The state of a change log as its store shows it, for a command that cannot ask the follower."""

from dataclasses import dataclass, replace

from quorate.continuous.changes import Moment
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_records import LogRecord

CLOCK_ERROR_S = 30.0  # between the daemon and this machine; it also covers the time of the listing


@dataclass(frozen=True, slots=True)
class StoredLog:
    """The newest moment, and the quarantines of the kept ones. Without a moment, both numbers are 0."""

    revision: int = 0
    complete_at: float = 0.0  # the store has every write before this time
    quarantines: tuple[LogRecord, ...] = ()
    chain: str = ""  # of the newest moment
    is_listed_late: bool = False  # the store has the follower's newest segment, and did not list it

    def compute_behind_s(self, now: float) -> float | None:
        """Return how many seconds of writes a restore from the log could lose now; None if that is unknown."""
        return max(0.0, now - self.complete_at) if 0 < self.complete_at <= now + CLOCK_ERROR_S else None

    def find_recovery_point(self, now: float) -> float:
        return 0.0 if self.compute_behind_s(now) is None else self.complete_at

    def correct_report(self, follower: FollowerState) -> FollowerState:
        """Cut an earlier report of the follower back to the newest moment, if the store has lost segments.

        The follower itself notices that only at its next listing.
        """
        if (
            self.is_listed_late
            or not self.chain
            or self.chain != follower.chain
            or self.revision >= follower.stored_revision
        ):
            return follower
        reason = f"the change log in the store has a gap after revision {self.revision}"
        return replace(
            follower,
            stored_revision=self.revision,
            complete_at=min(follower.complete_at, self.complete_at),
            stuck_reason=follower.stuck_reason or reason,
        )


def summarize_stored_log(index: LogIndex, latest: Moment | None, *, kept_since: float) -> StoredLog:
    """Summarize a listing. It has no time for each revision, so the newest segment counts from its beginning."""
    quarantines = tuple(
        mark
        for chain in index.chains
        for mark in chain.quarantines
        if any(
            each.first <= mark.last and mark.first <= each.last and each.not_after >= kept_since
            for each in chain.cover
        )
    )
    chain = index.find_chain(latest.chain) if latest else None
    if not latest or not chain:
        return StoredLog(quarantines=quarantines)
    segment = chain.find_segment(latest.revision)
    return StoredLog(latest.revision, segment.not_before if segment else latest.not_before, quarantines, chain.id)
