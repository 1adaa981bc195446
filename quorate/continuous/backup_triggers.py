"""When the follower starts a full backup, beside those of the schedule."""

from dataclasses import dataclass

from quorate.continuous.watch import ClusterSetup

LOG_BYTES_MIN = 256 << 20
OUTGROWN_EVERY_S = 15 * 60.0


@dataclass(frozen=True, slots=True)
class BackupNeed:
    """A full backup is needed that began after `since`, in seconds since 1970."""

    reason: str
    since: float


def describe_setup_change(before: ClusterSetup | None, now: ClusterSetup) -> str:
    """Say what has changed that no watch shows; "" if nothing has, or if that is unknown."""
    if before is None:
        return ""
    if before.members != now.members:
        return "the list of members has changed"
    if before.auth and now.auth and before.auth != now.auth:
        return "users or roles have changed"
    return ""


def is_log_outgrown(*, log_bytes: int, db_bytes: int, backup_age_s: float) -> bool:
    """Tell whether folding the log since the last backup would take too long."""
    return log_bytes > max(db_bytes, LOG_BYTES_MIN) and backup_age_s >= OUTGROWN_EVERY_S
