"""The tries of the probe, and the outage for clients that follows from them."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from pydantic import TypeAdapter

from quorate.engine.recovery_times import (
    CHECK_VERB,
    OutageGap,
    ProbeResult,
    ProbeSurface,
    ProbeTries,
    ProbeVerb,
    RecoveryTimes,
)

# The headline of a drill: how long clients were not served, and the clock of its worst fault.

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


# The state of a running probe: its tries, open gaps and lost writes.

ProbeKey = tuple[str, ProbeVerb]
SLOW_TRY_S = 0.5  # a successful try that took this long counts as a gap: the client was not served meanwhile
PROBE_RESULT_ADAPTER: TypeAdapter[ProbeResult] = TypeAdapter(ProbeResult)


@dataclass(slots=True)
class ProbeLog:
    """Everything that a probe has observed so far. `last` is the time of its latest try."""

    began: float
    last: float = 0.0
    made: dict[ProbeKey, int] = field(default_factory=dict)
    failed: dict[ProbeKey, int] = field(default_factory=dict)
    slowest: dict[ProbeKey, float] = field(default_factory=dict)
    gaps: list[OutageGap] = field(default_factory=list)
    open: dict[ProbeKey, OutageGap] = field(default_factory=dict)
    unwatched: list[tuple[float, float]] = field(default_factory=list)
    lost: list[str] = field(default_factory=list)
    unrun: dict[str, str] = field(default_factory=dict)  # by check, why it could not run
    acknowledged: int = 0  # number of the last acknowledged write
    revision: int = 0  # revision of that write
    slow_s: float = SLOW_TRY_S  # longer on a distant link

    def tried(self, key: ProbeKey, since: float, until: float, why: str = "") -> None:
        """Record one try. `why` says why it failed; "" for a success."""
        self.made[key] = self.made.get(key, 0) + 1
        self.last = until
        if why:
            self.failed[key] = self.failed.get(key, 0) + 1
            self.open.setdefault(key, OutageGap(*key, since, None, why, until if key[1] == CHECK_VERB else 0.0))
            return
        waited_s = round(until - since, 3)
        self.slowest[key] = max(self.slowest.get(key, 0.0), waited_s)
        if key in self.open:
            self.gaps.append(replace(self.open.pop(key), until=until))
        elif waited_s >= self.slow_s:
            self.gaps.append(OutageGap(*key, since, until, f"it succeeded after {waited_s:.1f} s"))

    def wrote(self, number: int, revision: int) -> None:
        self.acknowledged, self.revision = number, revision

    def read(self, number: int, revision: int) -> None:
        """Compare the stored write with the last acknowledged one, and record acknowledged writes that are gone.

        Revisions are compared, not numbers. A write that timed out may be applied later, when its member returns
        (observed: 25 s after a network cut was lifted). The key then holds a smaller number although nothing is lost.
        """
        if revision >= self.revision:
            return
        self.lost.append(f"writes {number + 1} to {self.acknowledged} were acknowledged and are lost")
        self.wrote(number, revision)

    def probed(self, now: float) -> ProbeResult:
        return ProbeResult(
            began=self.began,
            ended=now,
            tries=tuple(
                ProbeTries(*key, made, self.failed.get(key, 0), self.slowest.get(key, 0.0))
                for key, made in sorted(self.made.items())
            ),
            gaps=tuple(sorted((*self.gaps, *self.open.values()), key=lambda gap: (gap.since, gap.surface, gap.verb))),
            unwatched=tuple(self.unwatched),
            lost=tuple(self.lost),
            unrun=tuple(self.unrun.items()),
        )

    def note(self, now: float) -> dict[str, Any]:
        """Return the state from which another probe can resume."""
        return {
            "probed": PROBE_RESULT_ADAPTER.dump_python(self.probed(now), mode="json"),
            "acknowledged": self.acknowledged,
            "revision": self.revision,
        }


def resume_probe_log(note: dict[str, Any], now: float) -> ProbeLog:
    """Resume the log of an earlier probe. The time since its last note counts as unwatched."""
    log = continue_probe_log(PROBE_RESULT_ADAPTER.validate_python(note["probed"]), now)
    log.wrote(int(note["acknowledged"]), int(note.get("revision", 0)))
    return log


def continue_probe_log(seen: ProbeResult, now: float) -> ProbeLog:
    return ProbeLog(
        began=seen.began,
        last=now,
        made={(each.surface, each.verb): each.made for each in seen.tries},
        failed={(each.surface, each.verb): each.failed for each in seen.tries if each.failed},
        slowest={(each.surface, each.verb): each.slowest_s for each in seen.tries},
        gaps=[gap for gap in seen.gaps if gap.until is not None],
        open={(gap.surface, gap.verb): gap for gap in seen.gaps if gap.until is None},
        unwatched=[*seen.unwatched, (seen.ended, now)],
        lost=list(seen.lost),
        unrun=dict(seen.unrun),
    )


def describe_lost_probe(seen: ProbeResult | None, why: str) -> str:
    """Describe a probe whose result could not be collected in the end."""
    if seen is None:
        return f"the measurements of the probe are lost: {why}"
    since, until = seen.unwatched[-1]
    return f"the probe did not run in the last {until - since:.0f} s: {why}"
