"""The one account of what a restore loses: the time from the first lost write until the cluster took no more.

etcd records no times. So both ends are known only within bounds, from the revision clock and the change log.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from quorate.common.quantities import format_age, format_age_limit
from quorate.common.released_strings import format_write_loss
from quorate.etcd.revision_clock import NO_QUORUM, SAMPLE_EVERY_S, RevisionSample

STOP_VALID_S = 3 * SAMPLE_EVERY_S  # after so long without a look, the cluster may have served again
CLOCK_ERROR_S = 5.0  # a beginning that lies further ahead was dated by a clock that was wrong


@dataclass(frozen=True, slots=True)
class LossEstimate:
    """How many seconds of writes a restore loses: between `least_s` and `most_s`."""

    least_s: float
    most_s: float

    def describe(self) -> str:
        return f"{self.format_bounds()} of writes"

    def format_bounds(self) -> str:
        """Round outwards, so that both bounds stay true."""
        least = f" and at least {format_age(int(self.least_s))}" if self.least_s >= 1 else ""
        return f"at most {format_age_limit(self.most_s)}{least}"


@dataclass(frozen=True, slots=True)
class WriteLoss:
    """The main loss of a restore: the writes that are newer than its source."""

    extent: str  # which writes these are, such as "after revision 5" or "that etcd-1 does not hold"
    estimate: LossEstimate | None = None  # None if no time is known
    is_growing: bool = False  # the cluster may still take writes
    revisions: int = 0  # at least so many

    def describe(self) -> str:
        bounds = self.estimate.describe() if self.estimate else ""
        return format_write_loss(extent=self.extent, bounds=bounds, is_growing=self.is_growing)

    def summarize(self) -> str:
        """Give the figures in few words, for a table of sources. Without a figure, say which writes are lost."""
        revisions = f"at least {self.revisions:,} revision{'s' * (self.revisions > 1)}" if self.revisions else ""
        if not self.estimate:
            return ", ".join(filter(None, (f"writes {self.extent}", revisions)))
        time = f"at most {format_age_limit(self.estimate.most_s)}"
        return (f"{revisions}, {time}" if revisions else f"{time} of writes") + " so far" * self.is_growing


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """The data that a recovery option restores, and what that loses."""

    name: str  # for a table of sources, such as "member etcd-1" or "the change log"
    write_loss: WriteLoss
    other_losses: tuple[str, ...] = ()  # one sentence each, without the revisions that `write_loss` counts
    backup: str = ""  # its id, if a backup is restored as it is
    revision: int = 0  # the source has at least this one; 0 if it is unknown
    modified_at: float = 0.0  # of a file whose revision is unknown; it has no later write
    revisions_text: str = ""  # the lost revisions in a sentence, with the numbers that they are counted from

    def list_losses(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.write_loss.describe(), self.revisions_text, *self.other_losses)))


@dataclass(frozen=True, slots=True)
class LossAccount:
    """The bounds of both ends, in seconds since 1970 by the daemon's clock. 0 is unknown."""

    began_after: float  # no lost write is older
    began_before: float = 0.0  # the first lost write had been made
    ended_after: float = 0.0  # the cluster took a write after this time
    ended_before: float = 0.0  # it took none after this time
    revisions: int = 0  # at least so many are lost

    def estimate(self, now: float) -> LossEstimate:
        """While the end is unknown, the upper bound grows with `now`."""
        most_s = max(0.0, (self.ended_before or now) - self.began_after)
        least_s = max(0.0, self.ended_after - self.began_before) if self.began_before else 0.0
        return LossEstimate(round(min(least_s, most_s), 3), round(most_s, 3))

    def build_write_loss(self, extent: str, now: float) -> WriteLoss:
        """Return the loss as of `now`. It has no time if its beginning is unknown, or lies in the future."""
        is_dated = 0 < self.began_after <= now + CLOCK_ERROR_S
        estimate = self.estimate(now) if is_dated else None
        return WriteLoss(extent, estimate, is_growing=not self.ended_before, revisions=self.revisions)

    def narrow(self, closer: LossAccount) -> LossAccount:
        """Add a closer look. It overrules a first write that was a heartbeat, and an end that writes followed."""
        began_after, ended_after = (
            max(self.began_after, closer.began_after),
            max(self.ended_after, closer.ended_after),
        )
        return LossAccount(
            began_after,
            next((each for each in (closer.began_before, self.began_before) if each and each >= began_after), 0.0),
            ended_after,
            min((each for each in (self.ended_before, closer.ended_before) if each > ended_after), default=0.0),
            max(self.revisions, closer.revisions),
        )

    def end_at(self, stopped_at: float) -> LossAccount:
        """Set the end, unless a later write is known."""
        return replace(self, ended_before=stopped_at if stopped_at > self.ended_after else 0.0)

    def without_heartbeats(self) -> LossAccount:
        """Drop the first write that the revision clock has seen, because it may be a heartbeat."""
        return replace(self, began_before=0.0)


def account_loss(
    samples: Collection[RevisionSample], cluster_id: str, revision: int, since: float, now: float
) -> LossAccount:
    """Account for a source that holds `revision`, and lacks no write from before `since`, which is 0 if unknown."""
    bounds = _find_bounding_samples(samples, cluster_id, revision, lowest=revision if since else 0)
    last_without, first_with, last_before_end, highest = bounds
    account = LossAccount(
        began_after=max(since, last_without.asked if last_without else 0.0),
        began_before=first_with.heard if first_with else 0.0,
        ended_after=last_before_end.asked if last_before_end else 0.0,
        revisions=max(0, highest.revision - revision) if highest else 0,
    )
    return account.end_at(find_stop_time(samples, now))


def find_stop_time(samples: Iterable[RevisionSample], now: float) -> float:
    """Return since when the cluster is known to have no quorum; 0 if it may take writes."""
    last = _find_last_verdict(samples)
    return last.asked if last and last.cluster_id == NO_QUORUM and now - last.heard <= STOP_VALID_S else 0.0


def choose_stop_time(unserved_since: float, seen_at: float) -> float:
    """Date a loss of the quorum that was first seen now. The follower has noticed it sooner.

    If the follower has been without an answer for long, it may only have been cut off.
    """
    return unserved_since if 0 <= seen_at - unserved_since <= STOP_VALID_S else seen_at


def select_deciding_samples(
    samples: Collection[RevisionSample], cluster_id: str, revision: int
) -> set[RevisionSample]:
    """Select the few samples that give `account_loss` the same result as all, also beside later ones."""
    last_led = _find_last_verdict(
        each for each in samples if each.cluster_id == cluster_id and each.revision >= revision
    )
    return set(
        filter(
            None,
            (
                *_find_bounding_samples(samples, cluster_id, revision, lowest=revision),
                last_led,
                _find_last_verdict(samples),
            ),
        )
    )


def _find_last_verdict(samples: Iterable[RevisionSample]) -> RevisionSample | None:
    verdicts = (each for each in samples if each.led or each.cluster_id == NO_QUORUM)
    return max(verdicts, key=lambda each: each.heard, default=None)


def _find_bounding_samples(
    samples: Iterable[RevisionSample], cluster_id: str, revision: int, *, lowest: int
) -> tuple[RevisionSample | None, ...]:
    """Find the samples before and after the first lost write, and those before and after the last write.

    Only the leader can prove that a write was not made yet: a member that lags has not received it. One below
    the revision `lowest` proves nothing, because it leads a cluster that was wiped.
    """
    own = sorted((each for each in samples if each.cluster_id == cluster_id), key=lambda each: each.heard)

    def find_around(written: int) -> tuple[RevisionSample | None, RevisionSample | None]:
        before = None
        for each in own:
            if each.revision >= written:
                return before, each
            before = each if each.led and each.revision >= lowest else before
        return before, None

    return *find_around(revision + 1), *find_around(max((each.revision for each in own), default=0))
