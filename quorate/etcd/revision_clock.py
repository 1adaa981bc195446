"""The revision clock records when a cluster was at which revision: etcd stores no commit times."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # it would delay the overview of a large fleet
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
