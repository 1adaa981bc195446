"""Decide which scheduled backups were missed, from the times at which they were due and those in the store."""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.admission.scheduled_runs import compute_schedule_offset_s

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping


@dataclass(frozen=True, slots=True)
class ExpectedBackup:
    cluster: str
    due_at: float
    delay_s: float | None  # None if it was missed


def match_backups(
    taken_at: Mapping[str, Collection[float]], *, began: float, ended: float, every_s: int
) -> Iterator[ExpectedBackup]:
    """List each run that was due in the period. It is missed unless a backup began before the next one was due."""
    for cluster, times in taken_at.items():
        first = math.ceil(began) + (compute_schedule_offset_s(cluster, every_s) - math.ceil(began)) % every_s
        for due_at in range(first, math.ceil(ended), every_s):
            delays_s = (each - due_at for each in times if due_at <= each < due_at + every_s)
            yield ExpectedBackup(cluster, due_at, min(delays_s, default=None))
