"""`quorate snapshots import`: make a backup from a snapshot of `etcdctl snapshot save`, k3s or a cron job."""

from pathlib import Path
from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import print_result
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor
from worker.service.json.backups import BackupAnswer

SnapshotFile = Annotated[
    Path,
    typer.Argument(
        metavar="FILE",
        help="This is the snapshot file, or MEMBER:/PATH. It may be compressed with zstd, gzip or zip.",
    ),
]
ClusterIdOption = Annotated[
    str,
    typer.Option(
        "--cluster-id",
        metavar="HEX",
        help="Record this cluster id. The default is the id that the members have, or else unknown.",
    ),
]
EtcdVersionOption = Annotated[
    str,
    typer.Option(
        "--etcd-version",
        metavar="X.Y.Z",
        help="Record this version of etcd. The default is the version in the file.",
    ),
]
TimeOption = Annotated[
    str,
    typer.Option(
        "--at",
        metavar="TIME",
        help="Record that the snapshot was taken at this time, which is in UTC unless it names a zone. "
        "Without it, the loss of a restore is unknown.",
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
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Store a snapshot that another program has made.

    Quorate verifies, encrypts and stores the snapshot, and publishes it with a manifest.

    After a successful import the exit code is 3, because a finding names who imported it. The exit code is 7 if the
    file is damaged or incomplete, and then nothing is stored.
    """
    from activities.backup.snapshot_import import IMPORT_TITLES
    from worker.cli.common.local_progress import open_local_progress
    from worker.service.backups.file_names import locate_file
    from worker.service.backups.requests import prepare_backup
    from worker.service.backups.snapshot_import import import_file, parse_import_claims

    cli = get_cli_context(ctx, output)
    with cli.open_answer(BackupAnswer, runbook="backup") as answer:
        wiring = cli.build_wiring()
        request = prepare_backup(wiring.settings, cluster, get_actor(actor_option), kind="import")
        claims = parse_import_claims(cluster_id=cluster_id, etcd_version=etcd_version, time_text=at)
        settings = wiring.settings.get_cluster(cluster)
        location = locate_file(str(file), settings)
        heading, store = f"IMPORT {file.name} into {cluster}", settings.backup.stores[0]
        answer.operation = request.operation
        with open_local_progress(cli, heading=heading, titles=IMPORT_TITLES, place=store) as progress:
            result = import_file(wiring, request, location, claims, progress=progress)
    return print_result(result, cli)
