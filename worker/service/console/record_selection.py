"""Select recorded operations by period, cluster and kind, from what the daemon has in memory."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta

from quorate.common.errors import BadInput, StillRunning
from quorate.common.operation_ids import format_operation_id
from quorate.inventory.models import Inventory
from quorate.monitoring.metrics import RunOutcome
from quorate.report.objectives import judge_outcome
from quorate.report.trends import MeasuredRecovery
from quorate.runbooks.row import Judgement
from quorate.runbooks.table import FREQUENT_KINDS, get_operation_abilities, get_operation_kind
from worker.service.diagnosis.fleet import Fleet
from worker.service.records.operation_history import FinishedOperation
from worker.service.records.report_input import sort_newest_first
from worker.state.operation_record import parse_turn

ALL_KINDS = "all"
FIRST_DAY, LAST_DAY = date(1970, 1, 1), date(9000, 1, 1)


@dataclass(frozen=True, slots=True)
class RecordFilter:
    """Which operations to select. Both days are included, in UTC. Without `kind`, the frequent kinds are left out."""

    first_day: date = FIRST_DAY
    last_day: date = LAST_DAY
    cluster: str = ""
    kind: str = ""
    only_damaged: bool = False

    def __post_init__(self) -> None:
        if self.last_day < self.first_day:
            raise BadInput(f"the period ends on {self.last_day}, before it begins on {self.first_day}")

    def has_kind(self, kind: str) -> bool:
        return self.kind in {kind, ALL_KINDS} if self.kind else self.only_damaged or kind not in FREQUENT_KINDS


@dataclass(frozen=True, slots=True)
class RecordSelection:
    """`operations` are the selected ids, the newest first. The other fields cover all kinds of the period."""

    operations: list[str]
    kinds: list[str]
    whole_count: int
    unsealed_count: int
    damaged_count: int
    recoveries: list[MeasuredRecovery]  # those that were measured, and those that failed
    untimed_count: int  # those that passed, but whose record does not show how long clients were not served


def require_records(fleet: Fleet) -> Mapping[str, FinishedOperation]:
    """Return the records. StillRunning before their first reading, so that nobody concludes that there are none."""
    if not fleet.records_observed_at:
        raise StillRunning("this daemon has not read the records of operations yet")
    return fleet.finished_operations


def parse_day(text: str, *, field: str) -> date:
    try:
        return min(max(date.fromisoformat(text), FIRST_DAY), LAST_DAY)
    except ValueError as error:
        raise BadInput(f"{field} {text!r}: expected a day such as 2026-03-01") from error


def select_records(
    records: Mapping[str, FinishedOperation], wanted: RecordFilter, inventory: Inventory
) -> RecordSelection:
    """Select operations without reading a file. A cluster that has left the inventory still has its records."""
    start, end = format_first_ulid(wanted.first_day), format_first_ulid(wanted.last_day + timedelta(days=1))
    period = {
        name: each
        for name, each in records.items()
        if (not wanted.cluster or each.cluster == wanted.cluster) and start <= name.rpartition("-")[2] < end
    }
    kinds = set(map(get_operation_kind, period))
    wanted_kinds = set(filter(wanted.has_kind, kinds))
    damaged = [name for name, each in period.items() if each.broken]
    whole_count = sum(1 for each in period.values() if each.sealed_at and not each.broken)
    names = damaged if wanted.only_damaged else period
    judged = list(judge_recoveries(period))
    return RecordSelection(
        operations=sort_newest_first(name for name in names if get_operation_kind(name) in wanted_kinds),
        kinds=sorted(kinds),
        whole_count=whole_count,
        unsealed_count=len(period) - whole_count - len(damaged),
        damaged_count=len(damaged),
        recoveries=[
            build_recovery(run, recovery_s, inventory)
            for run, recovery_s, judgement in judged
            if recovery_s is not None or judgement in {Judgement.FAILED, Judgement.STOPPED}
        ],
        untimed_count=sum(
            recovery_s is None and judgement in {Judgement.PASSED, Judgement.FINDINGS}
            for _, recovery_s, judgement in judged
        ),
    )


def format_first_ulid(day: date) -> str:
    """Return the lowest ULID of a day. Comparing ids with it is much faster than parsing their times."""
    midnight = datetime(day.year, day.month, day.day, tzinfo=UTC)
    return format_operation_id("", int(midnight.timestamp()) * 1000, 0).removeprefix("-")


def judge_recoveries(
    records: Mapping[str, FinishedOperation],
) -> Iterator[tuple[RunOutcome, float | None, Judgement]]:
    """Yield the last run of each drill and restore, its time and its result. A restore within a drill is left out."""
    ended = {
        name: each for name, each in records.items() if each.runs and get_operation_abilities(name).recovers_cluster
    }
    within_drills = {name for each in ended.values() for run in each.runs for name in run.started}
    for name, each in ended.items():
        if name not in within_drills:
            run = max(each.runs, key=lambda run: parse_turn(run.file))
            yield run, each.recovery_s, judge_outcome(run.kind, run.result, ())


def build_recovery(run: RunOutcome, recovery_s: float | None, inventory: Inventory) -> MeasuredRecovery:
    cluster = inventory.clusters.get(run.cluster)
    objective_s = cluster.objectives.rto if cluster and cluster.objectives else None
    return MeasuredRecovery(run.operation, run.kind, run.cluster, run.began, recovery_s, objective_s)
