"""Find in the revision clock when a cluster had no quorum, and when that is unknown."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from quorate.etcd.revision_clock import DENSE_SPAN_S, NO_QUORUM, SPARSE_EVERY_S, RevisionSample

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
