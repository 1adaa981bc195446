"""Counts every acknowledged write. It is pure, and shares no code with Quorate.

A write may be missing only if the fault has destroyed its last copy, or if a plan has named that loss before the
operator confirmed it.
"""

from collections import Counter
from dataclasses import dataclass
from itertools import groupby
from math import inf
from typing import TYPE_CHECKING

from tests.tools.robustness.acknowledged import describe_keys, hash_value, value_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from tests.tools.robustness.readings import Write

KEPT, DESTROYED, NAMED, LOST = "kept", "destroyed by the fault", "named in a plan", "LOST"
WITHOUT_EFFECT = ("undone", "refused")


@dataclass(frozen=True, slots=True)
class Rollback:
    """All machines went back to their images. The times are those of the writers' clock."""

    imaged_at: float
    struck_at: float  # all machines were off
    stored: Mapping[str, int]  # the highest revision of each cluster id that the store had then

    def has_stored(self, write: Write) -> bool:
        return write.began < self.struck_at and write.revision <= self.stored.get(write.cluster_id, 0)

    def has_destroyed(self, write: Write) -> bool:
        return write.ended > self.imaged_at and write.began < self.struck_at and not self.has_stored(write)


NO_ROLLBACK = Rollback(inf, inf, {})


@dataclass(frozen=True, slots=True)
class Consent:
    """The operator has confirmed a restore whose plan gives up the writes after a revision."""

    revision: int
    confirmed_at: float
    ended_at: float = inf
    outcome: str = ""


@dataclass(frozen=True, slots=True)
class Ledger:
    """All that clients were promised, and all that may excuse a missing write."""

    writes: Sequence[Write]
    consents: Sequence[Consent] = ()
    rollback: Rollback = NO_ROLLBACK

    def classify_writes(self, keys: Mapping[str, str]) -> Iterator[tuple[Write, str]]:
        """Yield each acknowledged write with its fate. `keys` has the sha256 of each value of a member."""
        acknowledged = [each for each in self.writes if each.revision]
        first_at: dict[str, float] = {}
        for each in acknowledged:
            first_at[each.cluster_id] = min(each.ended, first_at.get(each.cluster_id, inf))
        for write in acknowledged:
            if keys.get(write.key) == hash_value(value_of(write.key)):
                yield write, KEPT
            elif self.rollback.has_destroyed(write):
                yield write, DESTROYED
            else:
                known = (each for each in self.consents if first_at[write.cluster_id] < each.confirmed_at)
                yield write, NAMED if any(self._is_named(write, each) for each in known) else LOST

    def _is_named(self, write: Write, consent: Consent) -> bool:
        """Tell whether a plan that knew the write's cluster has given the write up.

        After a rollback, one revision belongs to two histories. A plan may then give up all that the rolled-back
        cluster has taken, and nothing from before that the store has.
        """
        if consent.outcome in WITHOUT_EFFECT or write.began > consent.ended_at:
            return False
        if consent.confirmed_at > self.rollback.struck_at and self.rollback.has_stored(write):
            return False
        return write.revision > consent.revision or write.began > self.rollback.struck_at


def list_lost_writes(ledger: Ledger, keys: Mapping[str, str], began_at: float) -> Iterator[str]:
    """Describe the missing writes that nothing excuses, in a line for each cluster id."""
    lost = sorted(
        (write for write, fate in ledger.classify_writes(keys) if fate == LOST),
        key=lambda write: (write.cluster_id, write.began),
    )
    for cluster_id, group in groupby(lost, lambda write: write.cluster_id):
        writes = list(group)
        yield from describe_keys(
            f"{len(writes)} acknowledged writes of cluster {int(cluster_id):x} are lost, between "
            f"{writes[0].ended - began_at:.1f} s and {writes[-1].ended - began_at:.1f} s, with the revisions "
            f"{format_ranges(each.revision for each in writes)}",
            {each.key for each in writes},
        )


def format_ranges(numbers: Iterable[int]) -> str:
    runs = ([n for _, n in run] for _, run in groupby(enumerate(sorted(set(numbers))), lambda at: at[1] - at[0]))
    return ", ".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def format_count(ledger: Ledger, keys: Mapping[str, str]) -> str:
    fates = Counter(fate for _, fate in ledger.classify_writes(keys))
    return "writes: " + ", ".join(f"{fates[each]} {each}" for each in (KEPT, DESTROYED, NAMED, LOST) if fates[each])
