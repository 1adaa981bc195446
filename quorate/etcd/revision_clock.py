"""The revision clock records when a cluster was at which revision: etcd stores no commit times."""

from collections.abc import Iterable
from dataclasses import dataclass

from quorate.etcd.members import EtcdStatus

SAMPLE_EVERY_S = 10.0
DENSE_SPAN_S = 86400.0  # all samples are kept for this time
SPARSE_EVERY_S = 300.0  # after that, one sample is kept per interval
FORGET_AFTER_S = 90 * 86400.0  # after that, only the highest sample of each cluster id


@dataclass(frozen=True, slots=True)
class RevisionSample:
    """One sample: requested at `asked`, answered at `heard`.

    `led` means that the leader was among those that answered.
    """

    asked: float
    heard: float
    cluster_id: str
    revision: int
    led: bool = False


@dataclass(frozen=True, slots=True)
class LossEstimate:
    """How many seconds of writes a restore would lose now: between `least_s` and `most_s`."""

    least_s: float
    most_s: float


def build_revision_samples(seen: Iterable[EtcdStatus], asked: float, heard: float) -> tuple[RevisionSample, ...]:
    """Return the highest revision of each cluster id among the members that answered, learners included."""
    by_id: dict[str, list[EtcdStatus]] = {}
    for each in seen:
        by_id.setdefault(each.cluster_id, []).append(each)
    return tuple(
        RevisionSample(
            asked, heard, cluster_id, max(each.revision for each in members), any(each.leads for each in members)
        )
        for cluster_id, members in sorted(by_id.items())
    )


def estimate_loss(
    known: Iterable[RevisionSample], cluster_id: str, revision: int, since: float, now: float
) -> LossEstimate:
    """Estimate the loss for a backup that holds `revision` and began at `since`; it lacks no write older than that.

    The first missing write came after the last sample without one and before the first sample with one. Only the
    leader can prove that there was no write: a member that lags has not received it yet. A cluster that does not
    answer is assumed to take no writes, so `least_s` ends with the last sample.
    """
    own = [tick for tick in known if tick.cluster_id == cluster_id]
    beyond = min((tick.heard for tick in own if tick.revision > revision), default=None)
    none_yet = max((tick.asked for tick in own if tick.revision <= revision and tick.led), default=since)
    most_s = max(0.0, now - max(none_yet if beyond is None else min(none_yet, beyond), since))
    if beyond is None:
        return LossEstimate(0.0, most_s)
    last = max(tick.heard for tick in own)
    return LossEstimate(min(max(0.0, last - beyond), most_s), most_s)


def select_deciding_samples(known: Iterable[RevisionSample], cluster_id: str, revision: int) -> set[RevisionSample]:
    """Select at most three samples that give `estimate_loss` the same result as all, also beside later ones."""
    own = [tick for tick in known if tick.cluster_id == cluster_id]
    beyond = [tick for tick in own if tick.revision > revision]
    none_yet = [tick for tick in own if tick.revision <= revision and tick.led]
    deciding = (
        min(beyond, key=lambda tick: tick.heard, default=None),
        max(none_yet, key=lambda tick: tick.asked, default=None),
        max(own, key=lambda tick: tick.heard, default=None),
    )
    return set(filter(None, deciding))


def select_expired_samples(known: Iterable[RevisionSample], now: float) -> tuple[RevisionSample, ...]:
    """Select samples to delete: all but the last of each old interval, and of very old ones all but the highest."""
    rest = tuple(known)
    highest = {tick.cluster_id: tick for tick in sorted(rest, key=lambda tick: (tick.revision, tick.heard))}
    last = {
        (tick.cluster_id, tick.heard // SPARSE_EVERY_S): tick for tick in sorted(rest, key=lambda tick: tick.heard)
    }
    keep = {*highest.values(), *(tick for tick in last.values() if now - tick.heard <= FORGET_AFTER_S)}
    return tuple(tick for tick in rest if now - tick.heard > DENSE_SPAN_S and tick not in keep)
