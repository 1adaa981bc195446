"""The state that the daemon publishes for each follower, for commands, metrics and alerts."""

from dataclasses import dataclass, replace
from typing import Literal

from quorate.continuous.changes import Moment
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_records import LogRecord, get_chain_cluster_id

STALE_S = 30.0  # the daemon publishes every few seconds, so an older state is that of a daemon that has ended

GapCause = Literal[
    "compacted", "missing-revision", "other-cluster", "lower-revision", "other-content", "lost-segment"
]


@dataclass(frozen=True, slots=True)
class ChainEnd:
    """The end of a chain. The moments after `revision` and before the next full backup cannot be restored."""

    chain: str
    revision: int  # the last one that the chain has
    cause: GapCause
    reason: str  # a sentence for people
    found_at: float
    closed_at: float = 0.0  # when the next chain had its full backup; 0 while it has none
    complete_at: float = 0.0  # as in the follower's state, if the cluster still has the history of this chain


@dataclass(frozen=True, slots=True)
class LogHead:
    """The newest revision that the change log has."""

    cluster_id: str
    revision: int
    written_at: float


@dataclass(frozen=True, slots=True)
class FollowerState:
    """The state of one follower. Times are seconds since 1970 by the daemon's clock, and 0 is unknown."""

    cluster: str
    published_at: float = 0.0
    chain: str = ""
    member: str = ""  # the member that is watched; "" if none is
    has_backup: bool = False  # without a full backup or a restored base, no moment of the chain can be restored
    cluster_revision: int = 0  # the newest that the cluster is known to have
    received_revision: int = 0
    stored_revision: int = 0  # the newest in the store
    stored_at: float = 0.0  # when the stored revision was written, at the latest
    complete_at: float = 0.0  # the store has every write before this time, heartbeats aside: the recovery point
    spooled_bytes: int = 0  # on the state disk, and not offsite
    stuck_reason: str = ""  # why the log does not advance; "" if it does
    auth: str = ""  # etcd's users and roles as of the last full backup; only compared
    gaps: tuple[ChainEnd, ...] = ()  # the last ones, the oldest first
    upkeep_findings: tuple[str, ...] = ()  # of the last merging, copying and removal of segments
    stored_key: str = ""  # of the newest segment, so that a late listing is not taken for a loss
    secret_keys: tuple[str, ...] = ()  # the names of the encryption keys and tokens as of the last full backup
    new_secret_keys: tuple[str, ...] = ()  # those that wait for a full backup
    followed_restore: str = ""  # the last restore at whose base a chain was begun
    unserved_since: float = 0.0  # no quorum has answered the follower since then

    @property
    def head(self) -> LogHead | None:
        return LogHead(get_chain_cluster_id(self.chain), self.stored_revision, self.stored_at) if self.chain else None

    @property
    def wipes(self) -> tuple[ChainEnd, ...]:
        """The ends of chains after which a cluster with the same id had other data."""
        return tuple(each for each in self.gaps if each.cause in {"lower-revision", "other-content"})

    @property
    def behind_revisions(self) -> int:
        """The revisions that the cluster has and the store lacks, heartbeats included."""
        return max(0, self.cluster_revision - self.stored_revision)

    def compute_behind_s(self, now: float) -> float | None:
        """Return how many seconds of writes a restore from the log could lose now; None if that is unknown."""
        return max(0.0, now - self.complete_at) if self.complete_at and self.has_backup else None

    def find_recovery_point(self, now: float) -> float:
        """Return the time up to which the log can be restored, or 0. While a gap is open, that is its beginning."""
        if self.compute_behind_s(now) is not None:
            return self.complete_at
        return self.gaps[-1].complete_at if self.gaps and not self.gaps[-1].closed_at else 0.0

    def has_revision(self, revision: int, known_at: float) -> bool:
        """Tell whether the writes up to a revision, which the cluster had at `known_at`, are stored or spooled."""
        is_kept = self.complete_at >= known_at or self.spooled_bytes > 0
        return self.stored_revision >= revision or (self.received_revision >= revision and is_kept)

    def is_stale(self, now: float) -> bool:
        return abs(now - self.published_at) > STALE_S


# The state of a change log as its store shows it, for a command that cannot ask the follower.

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
