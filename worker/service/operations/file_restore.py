"""Import the file of a confirmed restore, so that the daemon needs no access to it."""

import time
from dataclasses import replace

from quorate.advice import advise
from quorate.backup.snapshot_file import SnapshotFile
from quorate.converge import Heartbeat
from quorate.engine.options import RestoreOptions
from quorate.errors import NotApproved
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
    manifest = store_file(wiring, replace(backup, store=request.store), approved.location, describe, {}, tick=tick)
    return replace(planned, request=replace(request, options=replace(options, snapshot=manifest.id)))
