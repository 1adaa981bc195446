"""Incidents: routine runs of a cluster that fail for one cause share one, and the next success resolves it."""

import math
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from quorate.common.operation_ids import parse_operation_time
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notification_messages import LOG_OUTCOME, OVERDUE_CAUSE, Notification
from quorate.runbooks.table import ROUTINE_KINDS, RUNBOOKS, get_abilities

FAILED_OUTCOME = "failed"
SUCCESS_OUTCOMES = frozenset(each.success for each in RUNBOOKS if each.is_routine)


@dataclass(slots=True)
class OpenIncident:
    """The kind of run that can resolve an incident, and how many such runs still have to end without its cause."""

    kind: str
    runs_needed: int
    damage: frozenset[str] = frozenset()  # all that its verifications have found


@dataclass(frozen=True, slots=True)
class RunIncidents:
    by_operation: Mapping[str, str]  # the incident of every routine run that was no success
    open: frozenset[str]
    repetitions: frozenset[str] = frozenset()  # the verifications that have found only known damage


def format_incident(place: str, cause: str) -> str:
    """Name an incident; `place` is a cluster, or the daemon's machine."""
    return f"quorate/{place}/{cause}"


def name_run_incident(run: RunOutcome, open_incidents: Collection[str]) -> str:
    """Return the incident that a routine run belongs to; "" after a success.

    A wrong key fails backup, verification and prune with the same kind of error, so those that follow join the
    backup's incident. A backup never joins theirs: a sandbox that is off must not hide that backups fail.
    """
    if run.result in SUCCESS_OUTCOMES:
        return ""
    if run.result != FAILED_OUTCOME:
        return format_incident(run.cluster, f"{run.kind}-{run.result}")
    cause, abilities = run.error or FAILED_OUTCOME, get_abilities(run.kind)
    if abilities.stores_backup or format_incident(run.cluster, cause) in open_incidents:
        return format_incident(run.cluster, cause)
    return format_incident(run.cluster, f"{'upkeep' if abilities.runs_for_each_store else run.kind}-{cause}")


def trace_incidents(runs: Iterable[RunOutcome], store_counts: Mapping[str, int]) -> RunIncidents:
    """Follow the routine runs in order. `store_counts` has every cluster of the inventory.

    The kind of run that opened an incident resolves it. A kind that runs for each store has to succeed for each.
    """
    by_cluster: dict[str, dict[str, OpenIncident]] = {cluster: {} for cluster in store_counts}
    by_operation: dict[str, str] = {}
    repetitions: set[str] = set()
    routine = (run for run in runs if run.kind in ROUTINE_KINDS and run.cluster in by_cluster)
    for run in sorted(routine, key=lambda run: (run.began, run.ended)):
        incidents = by_cluster[run.cluster]
        own = name_run_incident(run, incidents)
        if run.result != FAILED_OUTCOME:
            for name, incident in tuple(incidents.items()):
                incident.runs_needed -= incident.kind == run.kind and name != own
                if not incident.runs_needed:
                    del incidents[name]
        if own:
            by_operation[run.operation] = own
            known = incidents[own].damage if own in incidents else frozenset()
            if run.damage and known.issuperset(run.damage):
                repetitions.add(run.operation)
            if own not in incidents or incidents[own].kind == run.kind:
                runs_needed = store_counts[run.cluster] if get_abilities(run.kind).runs_for_each_store else 1
                incidents[own] = OpenIncident(run.kind, runs_needed, known.union(run.damage))
    open_names = frozenset(name for incidents in by_cluster.values() for name in incidents)
    return RunIncidents(by_operation, open_names, frozenset(repetitions))


# Causes, and the notifications that only follow from them. Such a notification is not sent.

# The symptoms are the last parts of incidents. The incident of failed backups is named after their error.
FAILED_BACKUP = "backup-failed"
STATES = frozenset({"log-stuck", "log-behind", "log-not-offsite", OVERDUE_CAUSE})  # they can outlast their cause
OF_OUTAGE = STATES - {"log-not-offsite"} | {FAILED_BACKUP, "backup-degraded"}
OF_SETBACK = OF_OUTAGE | {"backup-suspect", "log-gap"}
OF_ONE_STORE = frozenset({"backup-degraded", "verify-degraded", "prune-incomplete", "log-upkeep"})
OF_ALL_STORES = OF_ONE_STORE | STATES | {FAILED_BACKUP}
NOTICED_WITHIN_S = 90.0  # the daemon notices a cause at most so long after its first symptom
CATCH_UP_S = 60.0  # for the change log, after a cause has ended
SYMPTOM_OUTCOMES = frozenset({FAILED_OUTCOME, "degraded", "incomplete", "suspect"})


class Handling(Enum):
    SEND = auto()
    WAIT = auto()
    SKIP = auto()


@dataclass(frozen=True, slots=True)
class Cause:
    """A present or past fault of one cluster or of its store."""

    symptoms: frozenset[str]
    since: float
    until: float = math.inf
    is_confirmed: bool = True  # people have been told, or an operation has announced it


def list_store_symptoms(error_kind: str, *, is_last_store: bool) -> frozenset[str]:
    """List what follows from a failing store. A run that fails with another kind of error has another cause."""
    failures = {error_kind, f"upkeep-{error_kind}", f"prove-{error_kind}"}
    return (OF_ALL_STORES if is_last_store else OF_ONE_STORE) | failures


def name_symptom(notification: Notification) -> str:
    """Return the name that the causes have for a notification; "" if it follows from none."""
    name = notification.incident.removeprefix(format_incident(notification.cluster, ""))
    if get_abilities(notification.kind).stores_backup and notification.outcome == FAILED_OUTCOME:
        return FAILED_BACKUP
    is_run = notification.kind in ROUTINE_KINDS and notification.outcome in SYMPTOM_OUTCOMES
    return name if is_run or notification.outcome == LOG_OUTCOME or name == OVERDUE_CAUSE else ""


def choose_handling(notification: Notification, causes: Iterable[Cause], now: float) -> Handling:
    """Skip an event that a cause explains. A state waits, and is sent if it is still there after its cause."""
    symptom = name_symptom(notification)
    fitting = [each for each in causes if symptom in each.symptoms]
    if symptom in STATES:
        return Handling.WAIT if any(now < each.until + CATCH_UP_S for each in fitting) else Handling.SEND
    began_at = notification.at - CATCH_UP_S
    with suppress(ValueError):
        began_at = parse_operation_time(notification.operation) or began_at
    fitting = [
        each for each in fitting if each.since - NOTICED_WITHIN_S <= notification.at and began_at <= each.until
    ]
    if any(each.is_confirmed for each in fitting):
        return Handling.SKIP
    return Handling.WAIT if fitting else Handling.SEND
