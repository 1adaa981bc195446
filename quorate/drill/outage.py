"""The headline of a drill: how long clients were not served, and the clock of its worst fault."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.engine.recovery_times import ProbeResult, ProbeSurface, RecoveryTimes

type Span = tuple[float, float]


@dataclass(frozen=True, slots=True)
class DrillOutage:
    """Bounds of a time. They differ if the probe did not run for a while; `most_s` is None if there is no end."""

    least_s: float | None = None
    most_s: float | None = None
    periods: int = 0
    longest_s: float = 0.0
    is_estimate: bool = False  # no client was affected; this is the time of a restore in the sandbox


def measure_drill_outage(probed: ProbeResult | None, clock: RecoveryTimes) -> DrillOutage:
    """Add up the time in which any kind of request of the probe failed or waited. Without a probe, estimate it."""
    if probed is None:
        return DrillOutage(clock.rto_s, clock.rto_s, is_estimate=True) if clock.rto_s is not None else DrillOutage()
    if not probed.tries:
        return DrillOutage()
    gaps = merge_spans((each.since, each.until or probed.ended) for each in probed.gaps)
    has_end = all(each.until is not None for each in probed.gaps)
    most_s, unwatched_s = add_spans(merge_spans((*gaps, *probed.unwatched))), add_spans(probed.unwatched)
    longest_s = round(max((until - since for since, until in gaps), default=0.0), 3)
    return DrillOutage(round(most_s - unwatched_s, 3), most_s if has_end else None, len(gaps), longest_s)


def merge_spans(spans: Iterable[Span]) -> list[Span]:
    merged = list[Span]()
    for since, until in sorted(spans):
        if merged and since <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(merged[-1][1], until))
        else:
            merged.append((since, until))
    return merged


def add_spans(spans: Iterable[Span]) -> float:
    return round(sum(until - since for since, until in spans), 3)


def select_stage_gaps(probed: ProbeResult, span: Span) -> ProbeResult:
    """Keep the gaps that touch the time of one stage."""
    gaps = (gap for gap in probed.gaps if gap.since <= span[1] and (gap.until or math.inf) >= span[0])
    return replace(probed, gaps=tuple(gaps))


def build_fault_clock(probed: ProbeResult, declared: float, lost: ProbeSurface) -> RecoveryTimes:
    """Read the recovery from one fault. `first_write` is the first write through the surface that was lost."""
    gaps = [gap for gap in probed.gaps if (gap.until or probed.ended) >= declared]
    ends = [gap.until for gap in gaps if gap.until is not None]
    return RecoveryTimes(
        declared=declared,
        detected=min((gap.since for gap in gaps), default=None),
        started=declared,
        quorum=probed.find_recovery_time(declared, "etcd", "read"),
        readyz=probed.find_recovery_time(declared, "apiserver", "read"),
        first_write=probed.find_recovery_time(declared, lost, "write"),
        api_write=probed.find_recovery_time(declared, "apiserver", "write"),
        workload=max(ends, default=declared) if len(ends) == len(gaps) else None,
    )
