"""Choose a revision of the change log by chance, so that proofs reach every part of it in time."""

from collections.abc import Sequence
from hashlib import sha256

from quorate.continuous.log_index import RestorableRange


def draw_revision(ranges: Sequence[RestorableRange], seed: str) -> tuple[RestorableRange, int] | None:
    """Draw a revision after the first backup of a range. All are equally likely, and a seed always draws the same."""
    total = sum(each.last - each.first for each in ranges)
    position = int.from_bytes(sha256(seed.encode()).digest(), "big") % max(total, 1)
    for each in ranges:
        if position < each.last - each.first:
            return each, each.first + 1 + position
        position -= each.last - each.first
    return None
