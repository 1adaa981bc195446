"""What a schedule starts when a run is due: requests built from the inventory, and the result of the run.

One schedule backs up, verifies and prunes. With a schedule of its own, retention could fail unnoticed while the
backups succeed.
"""

import hashlib
import math
from dataclasses import dataclass, field, replace

from quorate.backup.request import BackupRequest, build_backup_request
from quorate.backup_runbooks.backup import BackupResult
from quorate.backup_runbooks.prune import PruneRequest, build_prune_request
from quorate.backup_runbooks.verify import VerifyRequest, build_verify_request
from quorate.drill.prove import ProveRequest, build_prove_request
from quorate.drill.runbook import DrillRequest, DrillResult
from quorate.engine.operation import OperationRequest, OperationResult, build_operation_request
from quorate.engine.options import NO_OPTIONS
from quorate.inventory.models import Inventory
from quorate.runbooks.row import Outcome

DUE_BACKUP_WORKFLOW, DUE_DRILL_WORKFLOW, DUE_MAINTENANCE_WORKFLOW = "backup.due", "drill.due", "maintain.due"
PLACE_ACTIVITY, BEGIN_SIGNAL = (
    "due.place",
    "begin",
)  # activity that waits for a free place, and the signal that grants one
SCHEDULE_ACTOR = "schedule"  # the actor of scheduled operations
SERVING_MEMO = "serves"  # set by an operation beside which backups may run from now on
FOLLOWER_ACTOR = "follower"  # of the backups that the change log or a restored cluster needs
FAILED_OUTCOME, SKIPPED_OUTCOME = "failed", "skipped"
MAINTENANCE_LATE_S = 3600.0  # a later one is left out: its schedule names a quiet hour
SCHEDULE_CHANGE_S = 5.0  # time until a server applies a changed schedule; it drops runs that were due earlier


@dataclass(frozen=True, slots=True)
class DueBackup:
    """The requests of one scheduled backup. They have no operation id: each run makes its own."""

    request: BackupRequest
    version: str = ""  # version of Quorate whose daemon created the schedule
    verify: tuple[VerifyRequest, ...] = ()  # after the backup, one for each store
    prune: tuple[PruneRequest, ...] = ()
    prove: tuple[ProveRequest, ...] = ()  # before the prune, so that the proved backup still exists


@dataclass(frozen=True, slots=True)
class DueDrill:
    """The request of one scheduled drill. It has no operation id: each run makes its own."""

    request: DrillRequest
    version: str = ""


@dataclass(frozen=True, slots=True)
class DueMaintenance:
    """The request of one scheduled maintenance. It has no operation id: each run makes its own."""

    request: OperationRequest
    version: str = ""


@dataclass(frozen=True, slots=True)
class ScheduleSituation:
    """What the Temporal server reports right before a run begins."""

    why_not: str = ""  # why no run begins now, or ""
    attributes: tuple[
        str, ...
    ] = ()  # Quorate's own that exist there, for cluster, kind and operation; "" for a missing one
    holder: str = ""  # the operation that has the cluster's nodes


@dataclass(frozen=True, slots=True)
class DueResult:
    """How one run of a schedule ended. `reason` says why there is no backup, or why nothing was done."""

    cluster: str
    outcome: str  # of the operation | failed | skipped
    operation: str = ""
    snapshot: str = ""
    reason: str = ""
    findings: tuple[str, ...] = field(default_factory=tuple)


def build_due_backup(inventory: Inventory, cluster: str, version: str) -> DueBackup:
    """Build the sequence of a scheduled backup: back up, verify old backups, prove the newest by a restore, prune.

    The proof reads one copy, since all stores hold the same bytes.
    """
    policy = inventory.clusters[cluster].backup
    stores = [inventory.stores[name] for name in policy.stores]
    verify = tuple(build_verify_request(inventory, cluster, "", SCHEDULE_ACTOR, store=each) for each in stores)
    prune = tuple(build_prune_request(inventory, cluster, "", SCHEDULE_ACTOR, store=each) for each in stores)
    within_s = policy.restore_within
    return DueBackup(
        build_backup_request(inventory, cluster, "", SCHEDULE_ACTOR),
        version,
        verify=verify,
        prune=prune if policy.retention else (),
        prove=(build_prove_request(inventory, cluster, "", SCHEDULE_ACTOR, within_s=within_s),) if within_s else (),
    )


def build_due_maintenance(inventory: Inventory, cluster: str, version: str) -> DueMaintenance:
    """Build the request that `quorate maintain` would send. The schedule in the inventory confirms its plan."""
    request = build_operation_request(
        inventory, cluster, NO_OPTIONS, operation="", actor=SCHEDULE_ACTOR, takes_backup=True
    )
    return DueMaintenance(replace(request, confirmed=True), version)


def compute_schedule_offset_s(name: str, every_s: float) -> int:
    """Compute when a schedule runs within each interval.

    The name fixes it, so that schedules do not run all at once.
    """
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:8], "big") % int(every_s)


def find_bridging_run(
    promised: float | None, now: float, *, every_s: float, offset_s: float, jitter_s: float
) -> int | None:
    """Return when to run once more if a new schedule would start later than the old one had promised.

    Without this run the gap at the change would exceed an interval. Jitter only ever delays a run.
    """
    first = now + every_s - (now - offset_s) % every_s
    if promised is None or promised <= now or promised >= first:
        return None
    return math.ceil(max(promised - jitter_s, now + SCHEDULE_CHANGE_S))


def add_due_findings(result: DueResult, findings: tuple[str, ...]) -> DueResult:
    """Add findings of the verification and the prune, so that their failure shows although backups succeed."""
    outcome = "degraded" if findings and result.outcome == "verified" else result.outcome
    return replace(result, outcome=outcome, findings=(*result.findings, *findings))


def build_due_backup_result(cluster: str, result: BackupResult) -> DueResult:
    return DueResult(cluster, result.outcome, result.operation, result.snapshot, findings=result.findings)


def build_due_drill_result(result: DrillResult) -> DueResult:
    """Build the result of a drill; its verdict is the outcome."""
    return DueResult(result.cluster, str(result.outcome), result.operation, result.snapshot, findings=result.findings)


def explain_late_maintenance(waited_s: float) -> str:
    """Explain why a maintenance is left out that has waited for a daemon; "" if it may begin."""
    late = waited_s > MAINTENANCE_LATE_S
    return f"no daemon started it within {MAINTENANCE_LATE_S / 60:.0f} min" if late else ""


def build_due_maintenance_result(cluster: str, result: OperationResult) -> DueResult:
    """Build the result of a maintenance. One that a gate refuses is skipped: nothing had to be done, or not now."""
    outcome = SKIPPED_OUTCOME if result.outcome == Outcome.REFUSED else result.outcome
    reason = result.error.message if result.error else ""
    return DueResult(cluster, outcome, result.operation, reason=reason, findings=result.findings)
