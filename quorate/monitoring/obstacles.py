"""Reasons why the daemon cannot take a backup now."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from quorate.advice import Advice, advise, decode_advice
from quorate.errors import QuorateError
from quorate.monitoring.metrics import RunOutcome

STORE_FAILING_S = 30.0  # a shorter failure is over before a backup has used up its attempts
OVERDUE_CAUSE = "overdue"
OVERDUE_GRACE_S = 600.0  # for a backup that takes longer than its interval


@dataclass(frozen=True, slots=True)
class BackupObstacle:
    """One reason. Without a cluster it lies in the daemon or its machine, and concerns every cluster."""

    cause: str  # one word, which names the incident
    message: str
    advice: Advice
    cluster: str = ""
    restart_helps: bool = False
    operation: str = ""  # the backup that failed, which has a notification of its own


def encode_obstacle(obstacle: BackupObstacle) -> dict[str, Any]:
    """Return the row for the daemon's health file, which holds the advice as one line under `next`."""
    row = {each.name: getattr(obstacle, each.name) for each in fields(obstacle)} | {"advice": str(obstacle.advice)}
    return {"next" if name == "advice" else name: value for name, value in row.items()}


def decode_obstacle(row: Mapping[str, Any]) -> BackupObstacle:
    values = dict(row)
    return BackupObstacle(advice=decode_advice(values.pop("next")), **values)


def find_store_obstacle(cluster: str, error: QuorateError | None, failing_s: float) -> BackupObstacle | None:
    """Judge a cluster whose stores all fail. The cause is the one that a backup would fail with."""
    if error is None or failing_s < STORE_FAILING_S:
        return None
    message = f"the store of {cluster} cannot be read: {error}"
    return BackupObstacle(error.kind, message, error.advice or advise("doctor", cluster), cluster)


def find_schedule_obstacle(
    cluster: str, last: RunOutcome | None, *, waited_s: float, interval_s: float
) -> BackupObstacle | None:
    """Judge a running schedule by its last backup, and by how long it has waited for the next one to end."""
    if last and last.result == "failed":
        message = f"the last backup of {cluster} failed: {last.why}"
        advice = advise("operations show", last.operation)
        return BackupObstacle(last.error, message, advice, cluster, operation=last.operation)
    if waited_s > 2 * interval_s + OVERDUE_GRACE_S:
        message = f"no scheduled backup of {cluster} has ended for {waited_s / 60:.0f} min"
        return BackupObstacle(OVERDUE_CAUSE, message, advise("schedule history", cluster), cluster)
    return None
