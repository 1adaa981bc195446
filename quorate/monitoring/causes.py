"""Causes, and the notifications that only follow from them. Such a notification is not sent."""

import math
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from quorate.monitoring.incidents import FAILED_OUTCOME, format_incident
from quorate.monitoring.notifications import LOG_OUTCOME, Notification
from quorate.monitoring.obstacles import OVERDUE_CAUSE
from quorate.operation_ids import parse_operation_time
from quorate.runbook_table import ROUTINE_KINDS, get_abilities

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
