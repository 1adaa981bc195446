"""The revision clock records when a cluster was at which revision: etcd stores no commit times."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.etcd.members import EtcdStatus


NO_QUORUM = ""  # in place of a cluster id: no quorum existed from `asked` until `heard`
SAMPLE_EVERY_S = 10.0
DENSE_SPAN_S = 86400.0  # all samples are kept for this time
SPARSE_EVERY_S = 300.0  # after that, one sample is kept per interval
UNWATCHED_S = 6 * SAMPLE_EVERY_S  # a rollback of machines, and the writes that hide it, take longer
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


def select_expired_samples(known: Iterable[RevisionSample], now: float) -> tuple[RevisionSample, ...]:
    """Select samples to delete: all but the last of each old interval, and of very old ones all but the highest."""
    rest = tuple(known)
    highest = {tick.cluster_id: tick for tick in sorted(rest, key=lambda tick: (tick.revision, tick.heard))}
    last = {
        (tick.cluster_id, tick.heard // SPARSE_EVERY_S): tick for tick in sorted(rest, key=lambda tick: tick.heard)
    }
    keep = {*highest.values(), *(tick for tick in last.values() if now - tick.heard <= FORGET_AFTER_S)}
    return tuple(tick for tick in rest if now - tick.heard > DENSE_SPAN_S and tick not in keep)


def is_watched(samples: Iterable[RevisionSample], cluster_id: str, since: float, now: float) -> bool:
    """Tell whether the cluster was sampled without a long pause, and its leader's revision has never fallen."""
    own = [each for each in samples if each.cluster_id == cluster_id]
    pauses = pairwise((since, *(each.heard for each in own), now))
    is_rising = all(before <= after for before, after in pairwise(each.revision for each in own if each.led))
    return is_rising and all(
        end - start <= UNWATCHED_S + 2 * SPARSE_EVERY_S * (now - start > DENSE_SPAN_S) for start, end in pauses
    )


# Find in the revision clock when a cluster had no quorum, and when that is unknown.

SILENCE_S = 60.0  # a shorter time without a sample may be a restart of the daemon


@dataclass(frozen=True, slots=True)
class Outage:
    """A time in which no leader answered. `until` is None while it lasts."""

    since: float
    until: float | None
    is_certain: bool  # False if the cluster may have served: it was out of reach, or the daemon did not run


def find_outages(oldest_first: Iterable[RevisionSample], now: float) -> Iterator[Outage]:
    """Yield the outages. One ends with the next sample of a leader, or where the samples break off."""
    outage: Outage | None = None
    heard_at = 0.0
    verdicts = [each for each in oldest_first if each.led or each.cluster_id == NO_QUORUM]
    for sample in (*verdicts, None):
        at = max(sample.asked, heard_at) if sample else now
        limit_s = SILENCE_S if now - heard_at < DENSE_SPAN_S else 2 * SPARSE_EVERY_S
        if heard_at and at - heard_at > limit_s:
            if outage:
                yield replace(outage, until=heard_at)
            yield Outage(heard_at, at if sample else None, is_certain=False)
            outage = None
        if sample and not sample.led:
            outage = outage or Outage(at, None, is_certain=True)
        elif outage:
            yield replace(outage, until=sample.heard if sample else None)
            outage = None
        heard_at = sample.heard if sample else now
