"""Judge the figures of a restore by the times at which a client got its writes acknowledged."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

ANSWER_S = 1.0  # a write is committed up to so long before its answer, and one without an answer may be committed
BOUNDS_APART_S = 5.0


def judge_loss(
    result: Mapping[str, Any], *, kept: Sequence[float], lost: Sequence[float], has_log: bool = False
) -> Iterator[str]:
    """List what is wrong with the JSON of a restore. The client has written until the cluster stopped."""
    if not (loss := result.get("loss")):
        if lost:
            yield f"the restore names no loss, and {len(lost)} writes are lost"
        return
    first, last = min(lost, default=0.0), max(lost, default=0.0)
    last_kept = max((each for each in kept if each < first), default=-math.inf) if lost else 0.0
    if loss["most_s"] < last - first - ANSWER_S or loss["least_s"] > last - last_kept + 2 * ANSWER_S:
        yield f"the restore says {loss}, and the {len(lost)} lost writes span {last - first:.1f} s"
    if has_log and loss["most_s"] - loss["least_s"] > BOUNDS_APART_S:
        yield f"the bounds of {loss} are more than {BOUNDS_APART_S:.0f} s apart, although the change log is current"


def judge_outage(result: Mapping[str, Any], *, last_before: float, first_after: float) -> Iterator[str]:
    """List what is wrong with the outage. The client may have waited for one dead member on each side of it."""
    outage_s = result.get("client_outage_s")
    if outage_s is not None and outage_s < first_after - last_before - 2 * ANSWER_S:
        yield f"the restore says that clients waited {outage_s} s, and one waited {first_after - last_before:.1f} s"
