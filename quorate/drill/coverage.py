"""Track which drills have run on which cluster, and which are due: never run, too long ago, or failed."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from quorate.common.quantities import format_age
from quorate.monitoring.metrics import MetricSample
from quorate.runbooks.row import DrillVerdict

if TYPE_CHECKING:
    from quorate.inventory.models import Inventory
    from quorate.monitoring.metrics import RunOutcome


PASSING_VERDICTS = (DrillVerdict.PASSED, DrillVerdict.FINDINGS)


@dataclass(frozen=True, slots=True)
class DrillRun:
    """A drill on record with a verdict."""

    cluster: str
    scenario: str
    operation: str
    verdict: str
    began: datetime
    rto_s: float | None = None


@dataclass(frozen=True, slots=True)
class DrillCoverage:
    """A scenario on one cluster: its last drill, when the next is due, and why it is due now."""

    cluster: str
    scenario: str
    now: datetime
    operation: str = ""
    verdict: str = ""
    held: datetime | None = None
    rto_s: float | None = None
    within_s: float | None = None
    due: datetime | None = None
    why_due: str = ""


def list_drill_coverage(inventory: Inventory, held: Iterable[DrillRun], now: datetime) -> tuple[DrillCoverage, ...]:
    """List every scenario that has run on a cluster of the inventory or that its policy names."""
    last: dict[tuple[str, str], DrillRun] = {}
    good: dict[tuple[str, str], DrillRun] = {}
    for each in sorted(held, key=lambda one: one.began):
        last[each.cluster, each.scenario] = each
        if each.verdict in PASSING_VERDICTS:
            good[each.cluster, each.scenario] = each
    wanted = {
        (name, scenario): policy.within
        for name, cluster in inventory.clusters.items()
        if cluster.drills
        for scenario, policy in cluster.drills.scenarios.items()
    }
    keys = sorted({*wanted, *(key for key in last if key[0] in inventory.clusters)})
    return tuple(build_coverage_row(key, last.get(key), good.get(key), wanted.get(key), now) for key in keys)


def build_coverage_row(
    key: tuple[str, str], last: DrillRun | None, good: DrillRun | None, within_s: float | None, now: datetime
) -> DrillCoverage:
    due = good.began + timedelta(seconds=within_s) if within_s and good and last is good else None
    return DrillCoverage(
        cluster=key[0],
        scenario=key[1],
        now=now,
        operation=last.operation if last else "",
        verdict=last.verdict if last else "",
        held=last.began if last else None,
        rto_s=last.rto_s if last else None,
        within_s=within_s,
        due=due,
        why_due=find_due_reason(last, good, within_s, now),
    )


def find_due_reason(last: DrillRun | None, good: DrillRun | None, within_s: float | None, now: datetime) -> str:
    """Return why a drill is due, or "". One that the inventory does not require never is, even if it has failed."""
    if within_s is None:
        return ""
    if last and last.verdict == DrillVerdict.FAILED:
        return "the last one failed: fix the cause, and run it again"
    if good is None:
        return "it was never completed" if last else "it has never run"
    age_s = (now - good.began).total_seconds()
    return (
        f"the last good one is {format_age(age_s)} old, at most {format_age(within_s)} is allowed"
        if age_s > within_s
        else ""
    )


def select_drill_runs(runs: Iterable[RunOutcome]) -> Iterator[DrillRun]:
    """Select the drills with a verdict from the records."""
    for run in runs:
        if run.scenario:
            at = datetime.fromtimestamp(run.began, UTC)
            yield DrillRun(run.cluster, run.scenario, run.operation, run.result, at, run.rto_s)


# The metrics about which drills have run and which are due.


def sample_drill_coverage(rows: Iterable[DrillCoverage]) -> Iterator[MetricSample]:
    for each in rows:
        labels = (each.cluster, each.scenario)
        result = -1.0 if each.held is None else float(each.verdict in PASSING_VERDICTS)
        yield MetricSample("quorate_drill_last_result", labels, result)
        yield MetricSample(
            "quorate_drill_last_timestamp_seconds", labels, each.held.timestamp() if each.held else 0.0
        )
        if each.within_s:
            yield MetricSample(
                "quorate_drill_due_timestamp_seconds", labels, each.due.timestamp() if each.due else 0.0
            )
        if each.rto_s is not None:
            yield MetricSample("quorate_drill_rto_seconds", labels, each.rto_s)
