"""The state of a change log as its store shows it, for a command that cannot ask the follower."""

from dataclasses import dataclass

from quorate.continuous.changes import Moment
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_records import LogRecord


@dataclass(frozen=True, slots=True)
class StoredLog:
    """The newest moment, and the quarantines of the kept ones. Without a moment, both numbers are 0."""

    revision: int = 0
    complete_at: float = 0.0  # the store has every write before this time
    quarantines: tuple[LogRecord, ...] = ()

    def compute_behind_s(self, now: float) -> float | None:
        """Return how many seconds of writes a restore from the log could lose now; None if that is unknown."""
        return max(0.0, now - self.complete_at) if self.complete_at else None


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
    return StoredLog(latest.revision, segment.not_before if segment else latest.not_before, quarantines)
