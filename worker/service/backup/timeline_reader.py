"""Read the timeline of a cluster within one time limit. Each part that is late or has failed is a NoAnswer."""

import math
import time
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Literal

from quorate.common.audit import APPROVAL_STEP, DECISION_STEP
from quorate.common.errors import Failed, NoAnswer
from quorate.common.released_strings import APPROVED, mark_unproved, parse_decision
from quorate.common.times import format_utc_time
from quorate.continuous.log_index import limit_search
from quorate.etcd.revision_clock import DENSE_SPAN_S, RevisionSample, find_outages
from quorate.report.audit_acts import RecordedAct, read_recorded_acts
from quorate.report.input import get_operation_title
from quorate.runbooks.table import ROUTINE_KINDS, find_runbook, get_abilities, get_operation_kind
from worker.runtime.operation_status import OperationStatus
from worker.runtime.wiring import Wiring
from worker.service.backup.timeline import (
    BurstSearch,
    LogCoverage,
    RestorePoint,
    StoredBackups,
    choose_backup_before,
    find_restore_point,
    read_log_coverage,
    read_stored_backups,
    search_bursts,
)
from worker.service.diagnosis.fleet import Fleet
from worker.service.records.record_lookup import read_local_record
from worker.service.store_reads import StoreReads
from worker.state.operation_record import OperationRecord, parse_start_time

TIMELINE_WAIT_S = 5.0
LISTING_AGE_S = 10.0
FULL_SEARCH_AGE_S = 300.0  # the more of its budget a search has used, the longer its result is kept


@dataclass(frozen=True, slots=True)
class TimelineReader:
    reads: StoreReads
    wiring: Wiring
    cluster: str
    store: str
    deadline: float = field(default_factory=lambda: time.monotonic() + TIMELINE_WAIT_S)

    async def read_backups(self) -> StoredBackups | NoAnswer:
        return await self._read_part("backups", partial(read_stored_backups, self.wiring, self.cluster, self.store))

    async def read_log(self, backups: StoredBackups) -> LogCoverage | NoAnswer:
        return await self._read_part("log", partial(read_log_coverage, self.wiring, backups))

    async def read_bursts(
        self, backups: StoredBackups, log: LogCoverage | NoAnswer, *, period_s: float, until: float | None
    ) -> BurstSearch | NoAnswer:
        """Search a period for bursts. Without `until`, it ends now."""
        if isinstance(log, NoAnswer):
            return log
        if not log.index.chains:
            return NoAnswer("the store has no change log")
        end = until or log.read_at
        span = limit_search(log.index, since=end - period_s, until=end)
        search = partial(search_bursts, self.wiring, backups, log, span)
        max_age_s = max(LISTING_AGE_S, span.share * FULL_SEARCH_AGE_S)
        return await self._read_part("bursts", search, (period_s, until), max_age_s)

    async def read_events(self, fleet: Fleet, *, period_s: float, until: float | None) -> EventList:
        """Read the outages and operations of a period. Without `until`, it ends now."""
        end = until or time.time()
        read = partial(read_events, self.wiring, fleet, self.cluster, since=end - period_s, until=end)
        events = await self._read_part("events", read, (period_s, until))
        if isinstance(events, NoAnswer):
            return EventList(notes=("The outages and operations have not been read yet.",))
        return events

    async def read_restore_point(
        self, backups: StoredBackups, log: LogCoverage | NoAnswer, at: float
    ) -> RestorePoint:
        """Find the command for a time. If the log cannot be read, take the last backup before it, and say so."""
        point = (
            log
            if isinstance(log, NoAnswer)
            else await self._read_part("moment", partial(find_restore_point, self.wiring, backups, log, at), at)
        )
        if isinstance(point, NoAnswer):
            return choose_backup_before(backups, at, f"It is unknown whether the change log has this time: {point}.")
        return point

    async def _read_part[T](
        self, part: str, read: Callable[[], T], subject: Hashable = None, max_age_s: float = LISTING_AGE_S
    ) -> T | NoAnswer:
        group = self.wiring.settings.get_store(self.cluster, self.store).place, part
        key = self.cluster, self.store, subject
        return await self.reads.read_value(group, key, read, max_age_s=max_age_s, deadline=self.deadline)


# The events on a timeline that no store has: outages, operations, their approvals and their holds.

OPERATIONS_MAX = 40  # each costs a reading of its audit trail
UNKNOWN_QUORUM = "The quorum is unknown: no leader answered, or the daemon did not run"
EventKind = Literal["outage", "unknown", "restore", "operation", "approval", "hold"]


@dataclass(frozen=True, slots=True)
class TimelineEvent:
    kind: EventKind
    since: float
    until: float | None  # None while it lasts
    title: str
    operation: str = ""
    recovery_s: float | None = None  # as the report has it

    def overlaps(self, since: float, until: float) -> bool:
        return self.since <= until and (self.until or math.inf) >= since


@dataclass(frozen=True, slots=True)
class EventList:
    events: tuple[TimelineEvent, ...] = ()
    notes: tuple[str, ...] = ()  # say what the list lacks


def read_events(wiring: Wiring, fleet: Fleet, cluster: str, *, since: float, until: float) -> EventList:
    """Read the events of a time span from the revision clock and the records of this machine."""
    events, notes = list[TimelineEvent](), list[str]()
    try:
        # Begin a day earlier, because a time without samples shows only after the last one before it.
        samples = wiring.revision_samples.since(cluster, since - DENSE_SPAN_S)
        events += list_outage_events(samples)
        if not samples or samples[0].asked > since:
            limit = f" before {format_utc_time(samples[0].asked)}" if samples else ""
            notes.append(f"Outages{limit} are unknown, because this daemon has no answers of the members on record.")
    except Failed as error:
        notes.append(f"The outages are unknown: {error}.")
    if not (fleet.records_observed_at and fleet.are_operations_known):
        notes.append("Operations may be missing, because Temporal or the records have not been read.")
    operations = select_operations(fleet, cluster, since=since, until=until)
    if len(operations) > OPERATIONS_MAX:
        notes.append(f"Only {OPERATIONS_MAX} of {len(operations)} operations are shown. Choose a shorter period.")
    for operation in operations[:OPERATIONS_MAX]:
        record = read_local_record(wiring.settings.operations, operation) or OperationRecord(operation, "", {})
        recovery_s = finished.recovery_s if (finished := fleet.finished_operations.get(operation)) else None
        events += list_operation_events(record, fleet.find_open_operation(operation), recovery_s)
    return EventList(tuple(each for each in events if each.overlaps(since, until)), tuple(notes))


def list_outage_events(samples: Sequence[RevisionSample]) -> Iterator[TimelineEvent]:
    for each in find_outages(samples, time.time()):
        if each.is_certain:
            yield TimelineEvent("outage", each.since, each.until, "Outage: no quorum")
        else:
            yield TimelineEvent("unknown", each.since, each.until, UNKNOWN_QUORUM)


def select_operations(fleet: Fleet, cluster: str, *, since: float, until: float) -> list[str]:
    """Select the runs of runbooks that are not routine: restores first, and then the newest."""
    names = {each.run.operation for each in fleet.open_operations if each.run.cluster == cluster}
    names.update(
        name
        for name, each in fleet.finished_operations.items()
        if each.cluster == cluster and max((run.ended for run in each.runs), default=math.inf) >= since
    )
    ranked = (
        (get_abilities(kind).restores_cluster, parse_start_time(name), name)
        for name in names
        if (kind := get_operation_kind(name)) not in ROUTINE_KINDS and find_runbook(kind)
    )
    return [name for _, began_at, name in sorted(ranked, reverse=True) if began_at <= until]


def list_operation_events(
    record: OperationRecord, status: OperationStatus | None, recovery_s: float | None = None
) -> Iterator[TimelineEvent]:
    operation, acts = record.operation, read_recorded_acts(record.chains)
    kind = get_operation_kind(operation)
    title, began_at = get_operation_title(kind), parse_start_time(operation)
    last_at = max((each.until or each.at for each in acts), default=began_at)
    state = "open" if status else (record.outcome or {}).get("outcome", "without an outcome")
    sign: EventKind = "restore" if get_abilities(kind).restores_cluster and state != "refused" else "operation"
    until = None if status else last_at
    yield TimelineEvent(sign, began_at, until, f"{title}: requested, now {state}", operation, recovery_s)
    yield from list_answer_events(operation, title, acts)
    if status and status.awaiting:
        yield TimelineEvent("approval", last_at, None, f"{title}: waits for approval", operation)
    if status and status.hold:
        yield TimelineEvent("hold", status.hold.since, None, f"{title}: held at step {status.hold.step}", operation)


def list_answer_events(operation: str, title: str, acts: Sequence[RecordedAct]) -> Iterator[TimelineEvent]:
    """List approvals, cancels and resolved holds. The trail has only the end of a hold; it began with the silence."""
    silent_since = 0.0
    for act in acts:
        person = mark_unproved(act.actor, act.login)
        if act.step == APPROVAL_STEP and act.done:
            verb = "break-glass" if "break-glass" in act.argv[:1] else "approved"
            verdict = parse_decision(act.tail)
            if verdict and verdict.verb == APPROVED and verdict.actor.key:  # the key names the approver
                person = verdict.actor.name
            yield TimelineEvent("approval", act.at, act.at, f"{title}: {verb} by {person}", operation)
        elif act.step == DECISION_STEP and "cancel" in act.argv[:1]:
            yield TimelineEvent("approval", act.at, act.at, f"{title}: {person} asked to cancel it", operation)
        elif act.step == DECISION_STEP and "--step" in act.argv[:-1]:
            step = act.argv[act.argv.index("--step") + 1]
            text = f"{title}: held at step {step}, until {person} chose {act.argv[0]}"
            yield TimelineEvent("hold", silent_since or act.at, act.at, text, operation)
        silent_since = max(silent_since, act.until or act.at)
