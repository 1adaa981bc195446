"""Make a backup from a snapshot that another program has made: `etcdctl snapshot save`, k3s or a cron job."""

import re
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from activities.backup.snapshot_import import IMPORT_TITLES
from quorate.backup.request import BackupRequest
from quorate.errors import BadInput
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupResult, ImportedSnapshot, build_backup_result, build_import_input
from quorate.text.times import format_utc_time, parse_past_time
from worker.runtime.wiring import Wiring
from worker.service.backups.progress import Progress
from worker.service.backups.requests import prepare_backup
from worker.service.records.record_lookup import record_outcome


@dataclass(frozen=True, slots=True)
class PreparedImport:
    """A snapshot file, what is claimed about it, and the backup that it becomes."""

    file: Path
    taken_at: datetime
    origin: ImportedSnapshot
    request: BackupRequest
    live_revision: int = 0  # if the file is only assumed to be from this cluster

    @property
    def step_titles(self) -> dict[str, str]:
        return dict(IMPORT_TITLES)


def prepare_import(
    wiring: Wiring, file: Path, cluster: str, actor: str, *, cluster_id: str, etcd_version: str, time_text: str
) -> PreparedImport:
    """Check what a person claims about the file. The members are asked only for what is left empty."""
    settings = wiring.settings
    request = prepare_backup(settings, cluster, actor, kind="import")
    if not file.is_file():
        raise BadInput(f"{file} does not exist, or is not a file")
    taken_at, version = parse_snapshot_time(time_text, file), parse_etcd_version(etcd_version)
    if not re.fullmatch("[0-9a-f]{0,16}", cluster_id):
        raise BadInput(
            f"--cluster-id {cluster_id!r}: expected up to 16 hexadecimal digits, as `cluster-id` in etcd's log"
        )
    live_revision = 0
    if not (cluster_id and version):
        state = wiring.surveyor.survey(cluster, settings.get_cluster(cluster), settings.get_store(cluster))
        live_revision = 0 if cluster_id else max((each.revision for each in state.answering.values()), default=0)
        cluster_id = cluster_id or state.cluster_id
        version = version or min((each.version for each in state.answering.values()), default="")
    if not (cluster_id and version):
        option = "--etcd-version" if cluster_id else "--cluster-id"
        raise BadInput(f"no member of {cluster} answers, so the value is unknown: add {option}; nothing was stored")
    remark = f"its time, cluster and version are unverified; the file was {file.name}"
    return PreparedImport(file, taken_at, ImportedSnapshot(cluster_id, version, remark), request, live_revision)


def store_import(wiring: Wiring, source: PreparedImport, progress: Progress, fields: dict[str, Any]) -> BackupResult:
    """Verify, encrypt and store the snapshot, and publish it with a manifest."""
    request = source.request
    fields["operation"] = request.operation
    with record_outcome(wiring, request.operation, "degraded", fields):
        manifest = wiring.snapshot_import.store(
            build_import_input(request, source.origin),
            source.file,
            int(source.taken_at.timestamp()),
            Ticket(request.operation, 1, 1, "import", request.actor),
            progress.report_activity,
            track_step=progress.track_step,
            live_revision=source.live_revision,
        )
        result = build_backup_result(manifest)
        fields.update(asdict(result), cluster=request.cluster)
    return result


def parse_snapshot_time(text: str, file: Path) -> datetime:
    """Parse the time; without one, take that of the file. BadInput if it is invalid or in the future."""
    now = datetime.now(UTC).timestamp()
    if text:
        taken_at = parse_past_time(text, option="--at", now=now, zone=UTC, date_is_midnight=True)
    elif (taken_at := file.stat().st_mtime) > now:
        raise BadInput(f"the time of {file}, {format_utc_time(taken_at)}, is in the future; name one with --at")
    return datetime.fromtimestamp(taken_at, UTC)


def parse_etcd_version(text: str) -> str:
    """Return the version as a member reports it, without `v`. It selects the restore tool of this backup."""
    if text and not re.fullmatch(r"v?3\.[0-9]{1,3}(\.[0-9]{1,3}(-[A-Za-z0-9.+-]+)?)?", text):
        raise BadInput(f"--etcd-version {text!r}: expected a version of etcd, such as 3.5.21; nothing was stored")
    return text.removeprefix("v")
