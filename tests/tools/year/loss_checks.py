"""Judges the loss of a restore by a client's own count. It is pure, and shares no code with Quorate.

The loss in the plan, the approval, the result and the report must enclose what the client has seen, and so must the
outage. After a wipe of all members, that also holds for the overview and the metric. A later figure must lie within
an earlier one, unless there were writes between them.
"""

from itertools import combinations
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from deploy.lab.printed_figures import PrintedLoss
    from deploy.lab.write_journal import Write

SLACK_S = 2.0  # the change log has a time to about 1 s, and a sentence rounds to whole seconds
MINUTE_S, ROUNDED_MOST_S = 60, 600  # a sentence gives a lower bound from 1 min on in minutes, an upper from 10 min


def judge_least_loss(lost: Sequence[Write], available: Collection[Write]) -> Iterator[str]:
    """`available` are the writes that a member or the store still had when the advice was given."""
    if needless := set(lost).intersection(available):
        yield f"the advice has lost {len(needless)} of {len(available)} writes that could have been kept"


def judge_loss_order(figures: Sequence[PrintedLoss], written_at: Sequence[float]) -> Iterator[str]:
    """Check that a later figure lies within an earlier one. Writes between them can only add to the loss.

    The upper bound of a figure that says "so far" may grow, because the cluster could still take writes.
    """
    for earlier, later in combinations(figures, 2):
        is_quiet = not any(earlier.asked_at - SLACK_S <= each <= later.read_at for each in written_at)
        least_s = later.least_s + SLACK_S + (MINUTE_S if later.least_s >= MINUTE_S else 0)
        most_s = later.most_s - SLACK_S - (MINUTE_S if later.most_s >= ROUNDED_MOST_S else 0)
        is_within = least_s >= earlier.least_s and (most_s <= earlier.most_s or earlier.is_growing)
        if later.most_s + SLACK_S < earlier.least_s or (is_quiet and not is_within):
            yield (
                f"{later.place} says {later.least_s} to {later.most_s} s, after {earlier.place} has said "
                f"{earlier.least_s} to {earlier.most_s} s"
            )
