"""`quorate snapshots import`: make a backup from a snapshot of `etcdctl snapshot save`, k3s or a cron job."""

import re
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.views.results import print_result
from worker.service.inputs import get_actor, make_operation_id
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from quorate.cluster.state import ClusterState
    from worker.runtime.wiring import Wiring

SnapshotFile = Annotated[
    Path,
    typer.Argument(metavar="FILE", help="This is the snapshot file. It may be compressed with zstd, gzip or zip."),
]
ClusterIdOption = Annotated[
    str,
    typer.Option(
        "--cluster-id",
        metavar="HEX",
        help="Record this cluster id. The default is the id that the members report.",
    ),
]
EtcdVersionOption = Annotated[
    str,
    typer.Option(
        "--etcd-version",
        metavar="X.Y.Z",
        help="Record this version of etcd. The default is the version that the members report.",
    ),
]
TimeOption = Annotated[
    str,
    typer.Option(
        "--at",
        metavar="TIME",
        help="Record that the snapshot was taken at this time, in ISO 8601. The default is the modification "
        "time of the file.",
    ),
]


def import_snapshot(
    ctx: typer.Context,
    file: SnapshotFile,
    cluster: ClusterName,
    *,
    cluster_id: ClusterIdOption = "",
    etcd_version: EtcdVersionOption = "",
    at: TimeOption = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Store a snapshot that another program has made.

    Quorate verifies, encrypts and stores the snapshot, and publishes it with a manifest.

    After a successful import the exit code is 3, because a finding names who imported it. The exit code is 7 if the
    file is damaged or incomplete, and then nothing is stored.
    """
    from activities.backup.snapshot_import import IMPORT_TITLES
    from quorate.backup.request import build_backup_request
    from quorate.remote.command import Ticket
    from quorate.runbooks.backup import ImportedSnapshot, build_backup_result, build_import_input
    from worker.cli.views.local_progress import open_local_progress
    from worker.service.record_lookup import record_outcome

    here = cli_context(ctx)
    with json_errors(here, output, {}, runbook="backup") as fields:
        wiring = here.wiring()
        wiring.settings.cluster(cluster)
        if not file.is_file():
            raise BadInput(f"{file} does not exist, or is not a file")
        taken = parse_snapshot_time(at, file)
        version = parse_version_option(etcd_version)
        known = MemberFacts(wiring, cluster)
        said = f"its time, cluster and version are unverified; the file was {file.name}"
        origin = ImportedSnapshot(known.cluster_id(cluster_id), known.version(version), said)
        asked = build_backup_request(wiring.settings.inventory, cluster, make_operation_id("import"), get_actor(who))
        fields["operation"] = asked.operation
        ticket = Ticket(asked.operation, 1, 1, "import", asked.actor)
        heading, place = f"IMPORT {file.name} into {cluster}", wiring.settings.cluster(cluster).backup.stores[0]
        with (
            record_outcome(wiring, ticket.operation, "degraded", fields),
            open_local_progress(output, heading=heading, titles=IMPORT_TITLES, place=place) as progress,
        ):
            task = build_import_input(asked, origin)
            manifest = wiring.importing.store(
                task, file, int(taken.timestamp()), ticket, progress.report_activity, track_step=progress.track_step
            )
            made = build_backup_result(manifest)
            fields.update(to_json_value(made), cluster=cluster)
    return print_result(made, here, output)


def parse_snapshot_time(said: str, file: Path) -> datetime:
    """Parse the time. BadInput if it is invalid or in the future."""
    try:
        at = datetime.fromisoformat(said) if said else datetime.fromtimestamp(file.stat().st_mtime, UTC)
    except ValueError as error:
        raise BadInput(f"--at {said!r}: expected a time such as 2026-11-21T10:45:00Z") from error
    at = at if at.tzinfo else at.replace(tzinfo=UTC)
    if at > datetime.now(UTC):
        raise BadInput(f"--at {at:%Y-%m-%d %H:%M:%SZ} is in the future")
    return at.astimezone(UTC)


def parse_version_option(text: str) -> str:
    """Return the version as a member reports it, without `v`. It selects the restore tool of this backup."""
    if text and not re.fullmatch(r"v?3\.[0-9]{1,3}(\.[0-9]{1,3}(-[A-Za-z0-9.+-]+)?)?", text):
        raise BadInput(f"--etcd-version {text!r}: expected a version of etcd, such as 3.5.21; nothing was stored")
    return text.removeprefix("v")


class MemberFacts:
    """Facts that the members report. They are asked once, and only if needed."""

    def __init__(self, wiring: "Wiring", cluster: str) -> None:
        self._wiring, self._cluster = wiring, cluster
        self._seen: ClusterState | None = None

    def cluster_id(self, said: str) -> str:
        if said and not (len(said) <= 16 and set(said) <= set("0123456789abcdef")):
            raise BadInput(
                f"--cluster-id {said!r}: expected up to 16 hexadecimal digits, as `cluster-id` in etcd's log"
            )
        return said or self._survey().cluster_id or raise_missing_option("--cluster-id", self._cluster)

    def version(self, said: str) -> str:
        versions = sorted({each.version for each in self._survey().answering.values()}) if not said else []
        return said or (versions[0] if versions else raise_missing_option("--etcd-version", self._cluster))

    def _survey(self) -> "ClusterState":
        settings = self._wiring.settings
        if self._seen is None:
            self._seen = self._wiring.surveyor.survey(
                self._cluster, settings.cluster(self._cluster), settings.store(self._cluster)
            )
        return self._seen


def raise_missing_option(option: str, cluster: str) -> str:
    raise BadInput(f"no member of {cluster} answers, so the value is unknown: add {option}; nothing was stored")
