"""Make a backup from a snapshot that another program has made: `etcdctl snapshot save`, k3s or a cron job."""

import re
import secrets
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from datetime import UTC
from typing import Any

from activities.cluster.snapshot_files import SnapshotFiles, check_snapshot_file
from activities.engine.services import StepTracker, track_nothing
from quorate.backup.catalogue import Manifest
from quorate.backup.request import BackupRequest
from quorate.backup.snapshot_file import FileLocation, SnapshotFile
from quorate.backup_runbooks.backup import BackupResult, ImportedSnapshot, build_backup_result
from quorate.common.advice import advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, NotApproved
from quorate.common.operation_ids import format_operation_id, parse_operation_time
from quorate.common.times import format_utc_time, parse_past_time
from quorate.engine.operation import allow_sudo_log
from quorate.engine.options import RestoreOptions
from quorate.etcd.members import get_minor_version
from quorate.restore.sources import find_file_cluster_id
from worker.runtime.wiring import Wiring
from worker.service.backup.pull import Progress
from worker.service.backup.requests import prepare_backup
from worker.service.operations.plan_and_run import PlannedRequest
from worker.service.records.record_lookup import record_outcome


@dataclass(frozen=True, slots=True)
class ImportClaims:
    """What a person says about a file. Each value is empty if it was not given."""

    cluster_id: str
    version: str
    taken_at: float | None


def parse_import_claims(*, cluster_id: str, etcd_version: str, time_text: str) -> ImportClaims:
    if not re.fullmatch("[0-9a-f]{0,16}", cluster_id):
        raise BadInput(
            f"--cluster-id {cluster_id!r}: expected up to 16 hexadecimal digits, as `cluster-id` in etcd's log"
        )
    return ImportClaims(cluster_id, parse_etcd_version(etcd_version), parse_snapshot_time(time_text))


def import_file(
    wiring: Wiring, request: BackupRequest, location: FileLocation, claims: ImportClaims, *, progress: Progress
) -> BackupResult:
    """Import a file with what a person says about it, and with what the file and the cluster tell."""

    def describe(file: SnapshotFile) -> ImportedSnapshot:
        return complete_claims(wiring, request.cluster, file, claims)

    return build_backup_result(
        store_file(wiring, request, location, describe, tick=progress.report_activity, track_step=progress.track_step)
    )


def store_file(
    wiring: Wiring,
    request: BackupRequest,
    location: FileLocation,
    describe: Callable[[SnapshotFile], ImportedSnapshot],
    *,
    tick: Heartbeat,
    track_step: StepTracker = track_nothing,
    allows_sudo_log: bool = False,
) -> Manifest:
    """Check, encrypt and store the snapshot, and publish it with a manifest. `describe` may refuse the file."""
    cluster, files = wiring.settings.get_cluster(request.cluster), SnapshotFiles(wiring.hosts, wiring.fold_directory)
    cluster = allow_sudo_log(cluster) if allows_sudo_log else cluster
    fields: dict[str, Any] = {}
    with record_outcome(wiring, request.operation, "degraded", fields), ExitStack() as stack:
        with track_step("check"):
            opened = stack.enter_context(files.open_snapshot(location, request.cluster, cluster, tick))
            origin = describe(check_snapshot_file(opened, tick))
        manifest = wiring.snapshot_import.store(request, opened, origin, tick, track_step)
        fields.update(asdict(build_backup_result(manifest)), cluster=request.cluster)
    return manifest


def complete_claims(wiring: Wiring, cluster: str, file: SnapshotFile, claims: ImportClaims) -> ImportedSnapshot:
    """Ask the cluster only for what the person has left empty. What nobody tells stays unknown."""
    settings, cluster_id, version = wiring.settings, claims.cluster_id, claims.version
    if claims.taken_at is None and file.modified_at > time.time():
        modified = format_utc_time(file.modified_at)
        raise BadInput(f"the time of {file.location}, {modified}, is in the future; name one with --at")
    if not (cluster_id and version):
        seen = wiring.surveyor.survey(cluster, settings.get_cluster(cluster), settings.get_store(cluster))
        live_revision = max((each.revision for each in seen.answering.values()), default=0)
        if not cluster_id and 0 < live_revision < file.revision:
            raise BadInput(
                f"{file.location} has revision {file.revision}, and {cluster} is only at revision {live_revision}: "
                "name the cluster that the file is from with --cluster-id; nothing was stored"
            )
        cluster_id = cluster_id or seen.cluster_id or find_file_cluster_id(file, seen)
        running = min((each.version for each in seen.answering.values()), default="")
        version = version or (running if file.version in {"", get_minor_version(running)} else file.version)
    return ImportedSnapshot(file, cluster_id, version, claims.taken_at)


def parse_snapshot_time(text: str) -> float | None:
    """Parse the time of `--at`; BadInput if it is invalid or in the future."""
    return parse_past_time(text, option="--at", now=time.time(), zone=UTC, date_is_midnight=True) if text else None


def parse_etcd_version(text: str) -> str:
    """Return the version as a member reports it, without `v`. It selects the restore tool of this backup."""
    if text and not re.fullmatch(r"v?3\.[0-9]{1,3}(\.[0-9]{1,3}(-[A-Za-z0-9.+-]+)?)?", text):
        raise BadInput(f"--etcd-version {text!r}: expected a version of etcd, such as 3.5.21; nothing was stored")
    return text.removeprefix("v")


# Import the file of a confirmed restore, so that the daemon needs no access to it.
# The daemon may run under another account or on another machine, and must not open a path that a request names. It
# makes the same plan from the file's facts, after it has compared the approved checksum with that of the import.


def import_planned_file(wiring: Wiring, planned: PlannedRequest, tick: Heartbeat) -> PlannedRequest:
    """Return the request for the imported backup. NotApproved if the file is no longer the one of the plan."""
    request, chosen = planned.request, planned.plan.chosen
    approved, options = chosen.file, request.options
    assert isinstance(options, RestoreOptions)
    assert approved, "only the plan of a file imports one"

    def describe(file: SnapshotFile) -> ImportedSnapshot:
        if file.sha256 != approved.sha256:
            raise NotApproved(
                f"{file.location} has changed since the plan was made: it had revision {approved.revision} and "
                f"sha256 {approved.sha256[:12]}…, and now has {file.revision} and {file.sha256[:12]}…; "
                "nothing was changed",
                next=advise("plan restore", request.cluster, *planned.plan.list_source_options()),
            )
        file = replace(file, modified_at=min(file.modified_at, time.time()))
        return ImportedSnapshot(file, chosen.snapshot.cluster_id, file.version)

    backup = prepare_backup(wiring.settings, request.cluster, request.actor, kind="import")
    backup = replace(backup, store=request.store, operation=make_import_id(request.operation), is_required=True)
    manifest = store_file(
        wiring, backup, approved.location, describe, tick=tick, allows_sudo_log=request.allows_sudo_log
    )
    return replace(planned, request=replace(request, options=replace(options, snapshot=manifest.id)))


def make_import_id(restore: str) -> str:
    """Date the import just before its restore, so that `latest` means the restore afterwards."""
    return format_operation_id("import", round(parse_operation_time(restore) * 1000) - 1, secrets.randbits(80))
