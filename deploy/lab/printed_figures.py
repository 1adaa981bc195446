"""Judge the figures of a restore by the times at which a client got its writes acknowledged."""

import math
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

ANSWER_S = 1.0  # a write is committed up to so long before its answer, and one without an answer may be committed
BOUNDS_APART_S = 5.0
UNIT_S = {"s": 1, "min": 60, "h": 3600, "d": 86400}
DURATION = r"((?:\d+ (?:s|min|h|d) )+)"
LOSS_TEXT = re.compile(rf"every write after .*?: at most {DURATION}(?:and at least {DURATION})?of writes( so far)?")


@dataclass(frozen=True, slots=True)
class PrintedLoss:
    """Bounds that Quorate has printed between two times of the journal's clock. Later writes do not count."""

    place: str
    least_s: float
    most_s: float
    asked_at: float = math.inf
    read_at: float = math.inf
    is_growing: bool = False  # it ends with "so far"

    def judge_bounds(self, *, kept: Sequence[float], lost: Sequence[float]) -> Iterator[str]:
        first = min(lost, default=0.0)
        shortest_s = max((each - first for each in lost if each <= self.asked_at), default=0.0)
        last_kept = max((each for each in kept if each < first), default=-math.inf)
        longest_s = max((each - last_kept for each in lost if each <= self.read_at), default=0.0)
        if self.most_s < shortest_s - ANSWER_S or self.least_s > longest_s + 2 * ANSWER_S:
            yield f"{self.place} says {self.least_s} to {self.most_s} s, and the lost writes span {shortest_s:.1f} s"


def read_loss(place: str, text: str, asked_at: float) -> PrintedLoss | None:
    """Find the loss in the text of a plan that has just been printed."""
    if not (found := LOSS_TEXT.search(" ".join(text.split()))):
        return None
    most_s, least_s = (
        sum(int(number) * UNIT_S[unit] for number, unit in re.findall(r"(\d+) (\w+)", each))
        for each in found.groups("")[:2]
    )
    return PrintedLoss(place, least_s, most_s, asked_at, time.monotonic(), is_growing=bool(found[3]))


def judge_loss(
    result: Mapping[str, Any], *, kept: Sequence[float], lost: Sequence[float], has_log: bool = False
) -> Iterator[str]:
    """List what is wrong with the JSON of a restore. The client has written until the cluster stopped."""
    if not (loss := result.get("loss")):
        if lost:
            yield f"the restore names no loss, and {len(lost)} writes are lost"
        return
    yield from PrintedLoss("the restore", loss["least_s"], loss["most_s"]).judge_bounds(kept=kept, lost=lost)
    if has_log and loss["most_s"] - loss["least_s"] > BOUNDS_APART_S:
        yield f"the bounds of {loss} are more than {BOUNDS_APART_S:.0f} s apart, although the change log is current"


def judge_report(result: Mapping[str, Any], report_json: str) -> Iterator[str]:
    for bound in ("least_s", "most_s") if result.get("loss") else ():
        if f'"{bound}":{result["loss"][bound]}' not in report_json:
            yield f"the report lacks `{bound}` of the result, {result['loss'][bound]}"


def judge_outage(result: Mapping[str, Any], *, last_before: float, first_after: float) -> Iterator[str]:
    """List what is wrong with the outage. The client may have waited for one dead member on each side of it."""
    outage_s = result.get("client_outage_s")
    if outage_s is not None and outage_s < first_after - last_before - 2 * ANSWER_S:
        yield f"the restore says that clients waited {outage_s} s, and one waited {first_after - last_before:.1f} s"
