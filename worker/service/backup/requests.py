"""Prepare the requests of a backup, a verification and a proof, which the daemon carries out.

The builders in `quorate/` also serve the schedules and the daemon's admission. Each function here imports its own,
so that `quorate backup` loads no runbook before the daemon has the request.
"""

from collections.abc import Callable
from dataclasses import replace

from quorate.backup.request import BackupRequest, build_backup_request
from quorate.common.errors import Detached, Failed, OtherInventory, QuorateError, StillRunning
from worker.inventory_file import Settings
from worker.service.inputs import make_operation_id
lazy from quorate.backup_runbooks.verify import VerifyRequest, build_verify_request
lazy from quorate.continuous.moment_choice import MomentChoice
lazy from quorate.drill.prove import ProveRequest, build_prove_request
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.backup.lookup import find_snapshot_at


def prepare_backup(
    settings: Settings, cluster: str, actor: str, *, accept_reason: str = "", member: str = "", kind: str = "backup"
) -> BackupRequest:
    """Prepare a backup. With `accept_reason` it counts although the cluster has shrunk. `kind` begins its id."""
    settings.get_cluster(cluster)
    operation = make_operation_id(kind)
    return build_backup_request(settings.inventory, cluster, operation, actor, accepted=accept_reason, member=member)


def build_backup_failure(error: QuorateError) -> Failed | None:
    """Turn an error after the start of a backup into a failed backup, which keeps the kind of its cause.

    None if the backup continues, or if the daemon has not admitted it.
    """
    if isinstance(error, StillRunning | Detached | OtherInventory):
        return None
    failure = Failed(str(error), next=error.advice)
    failure.kind = error.kind  # type: ignore[misc]  # the JSON names the cause, under the exit code of a failed backup
    return failure


def prepare_verification(
    settings: Settings, cluster: str, actor: str, *, store: str = "", include_recent: bool = False, accepted: str = ""
) -> VerifyRequest:
    """Prepare the verification of a cluster's backups: those that are due, or all with `include_recent`."""
    store_settings = settings.get_store(cluster, store)
    request = build_verify_request(
        settings.inventory, cluster, make_operation_id("verify"), actor, store=store_settings
    )
    return replace(request, verify_within_s=0.0 if include_recent else request.verify_within_s, accepted=accepted)


def prepare_proof(
    wiring: Wiring,
    snapshot: str,
    actor: str,
    *,
    store: str = "",
    on_member: bool = False,
    choice: MomentChoice | None = None,
    warn: Callable[[str], None],
) -> ProveRequest:
    """Prepare the proof of a snapshot. For the bare name of a cluster, the daemon takes the newest that counts.

    `CLUSTER/latest` and a moment are resolved here, so that the operation concerns one fixed snapshot.
    """
    settings, (cluster, slash, _) = wiring.settings, snapshot.partition("/")
    store_settings = settings.get_store(cluster, store)
    request = build_prove_request(
        settings.inventory, cluster, make_operation_id("prove"), actor, store=store_settings, on_member=on_member
    )
    if not (slash or choice):
        return replace(request, snapshot="")
    backup, moment = find_snapshot_at(wiring, snapshot, choice, store, warn=warn)
    return replace(request, snapshot=backup.id, moment=moment)
