"""Times for the change log, from linearizable readings of the revision. All times are those of a monotonic clock.

A revision was written after the last reading that was lower, and before its arrival or the first reading that
reached it. If the store has the revision of a reading, it has every write that was acknowledged before that reading
began; that is the recovery point. The revision clock cannot serve here, because its samples need no quorum.

The wall clock only labels a revision. If it jumps, the labels jump with it, and no write is delayed or lost.
"""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass, field
from operator import attrgetter

READINGS_MAX = 1024
REVISION = attrgetter("revision")


@dataclass(frozen=True, slots=True)
class HeadReading:
    """The cluster was at `revision` at some time between `asked` and `heard`."""

    asked: float
    heard: float
    revision: int


@dataclass(slots=True)
class HeadReadings:
    """The readings of one chain, the oldest first."""

    readings: list[HeadReading] = field(default_factory=list)

    @property
    def newest_revision(self) -> int:
        return self.readings[-1].revision if self.readings else 0

    def add_reading(self, reading: HeadReading) -> None:
        """Add a reading. Of many, every second one is dropped, which makes intervals wider and never wrong."""
        if len(self.readings) >= READINGS_MAX:
            del self.readings[1::2]
        self.readings.append(reading)

    def forget_before(self, revision: int) -> None:
        """Drop the readings that say nothing more about the revisions after this one."""
        del self.readings[: max(0, bisect_right(self.readings, revision, key=REVISION) - 1)]

    def find_interval(self, revision: int, arrival: float) -> tuple[float | None, float]:
        """Return the times between which the revision was written. The first is None if no reading is older."""
        position = bisect_left(self.readings, revision, key=REVISION)
        not_before = self.readings[position - 1].asked if position else None
        return not_before, self.readings[position].heard if position < len(self.readings) else arrival

    def find_complete_time(self, revision: int) -> float | None:
        """Return the latest time at which the cluster surely had no write after this revision."""
        position = bisect_right(self.readings, revision, key=REVISION)
        return self.readings[position - 1].asked if position else None
