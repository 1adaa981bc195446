"""Import the file of a confirmed restore, so that the daemon needs no access to it.

The daemon may run under another account or on another machine, and must not open a path that a request names. It
makes the same plan from the file's facts, after it has compared the approved checksum with that of the import.
"""

import secrets
import time
from dataclasses import replace

from quorate.advice import advise
from quorate.backup.snapshot_file import SnapshotFile
from quorate.converge import Heartbeat
from quorate.engine.options import RestoreOptions
from quorate.errors import NotApproved
from quorate.operation_ids import format_operation_id, parse_operation_time
from quorate.runbooks.backup import ImportedSnapshot
from worker.runtime.wiring import Wiring
from worker.service.backups.requests import prepare_backup
from worker.service.backups.snapshot_import import store_file
from worker.service.operations.plan_and_run import PlannedRequest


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
