"""`quorate snapshots`: list and show backups, protect and prune them, and import one of another program."""

from pathlib import Path
from typing import Annotated

import typer

from quorate.common.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_options import ConfirmOption, DryRunOption
from worker.cli.common.options import (
    ActorOption,
    ClusterName,
    OptionalCluster,
    OutputOption,
    SnapshotId,
    StoreName,
    WaitTimeoutOption,
)
from worker.cli.common.output import OutputForm, print_text, print_warning
from worker.cli.snapshots_contents import browse, extract, pull, verify
from worker.cli.views.backups import render_backup_list, render_prune_preview
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import check_confirmed_name, get_actor, parse_duration_option
from worker.service.json.backups import BackupAnswer, PruneAnswer, build_backup_list_answer
lazy from activities.backup.snapshot_import import IMPORT_TITLES
lazy from worker.cli.common.local_progress import open_local_progress
lazy from worker.cli.views.manifest import render_distrust, render_manifest
lazy from worker.service.backup.file_names import locate_file
lazy from worker.service.backup.listing import ReadMode, list_backups
lazy from worker.service.backup.lookup import find_distrust, find_snapshot, read_marks
lazy from worker.service.backup.requests import prepare_backup
lazy from worker.service.backup.retention import ProtectionAnswer, ProtectionChange, change_protection, preview_prune
lazy from worker.service.backup.snapshot_import import import_file, parse_import_claims

# `quorate snapshots protect` and `unprotect`: exclude a backup from retention, with a name and a reason.

ProtectReasonOption = Annotated[
    str,
    typer.Option(
        "--reason",
        metavar="TEXT",
        help="Say why you do this. The reason is required, and it is stored beside the backup.",
    ),
]


def protect(
    ctx: typer.Context,
    snapshot: SnapshotId,
    *,
    reason: ProtectReasonOption = "",
    store: StoreName = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Protect a backup from the retention.

    The backup stays until you run `quorate snapshots unprotect`.
    """
    return mark_snapshot(
        ctx, snapshot, output, protects=True, reason=reason, store=store, actor=get_actor(actor_option)
    )


def unprotect(
    ctx: typer.Context,
    snapshot: SnapshotId,
    *,
    reason: ProtectReasonOption = "",
    store: StoreName = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Let the retention remove a protected backup again."""
    return mark_snapshot(
        ctx, snapshot, output, protects=False, reason=reason, store=store, actor=get_actor(actor_option)
    )


def mark_snapshot(
    ctx: typer.Context, snapshot: str, output: OutputForm, *, protects: bool, reason: str, store: str, actor: str
) -> int:
    cli = get_cli_context(ctx, output)
    with cli.open_answer(ProtectionAnswer) as answer:
        change = ProtectionChange(snapshot=snapshot, store=store, protects=protects, actor=actor, reason=reason)
        change_protection(cli.build_wiring(), change, answer=answer, warn=print_warning)
    state = "protected: retention does not remove it" if answer.protected else "no longer protected"
    cli.print_answer(answer, lambda: f"{answer.snapshot} is {state}")
    return 0


# `quorate snapshots prune`: show which backups the retention removes, and remove them with --confirm.


def prune(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    dry_run: DryRunOption = False,
    confirm: ConfirmOption = "",
    store: StoreName = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Remove the backups that the retention does not keep.

    Without --confirm, the command only shows which backups `backup.retention` removes, and why each other backup
    stays.

    To remove old data that operations kept on the nodes, use `quorate tidy`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(PruneAnswer, runbook="prune") as answer:
        check_confirmed_name(cluster, confirm)
        if confirm and dry_run:
            raise BadInput("--dry-run only shows, --confirm removes: use one of them; nothing was started")
        wiring = cli.build_wiring()
        preview = preview_prune(wiring, cluster, get_actor(actor_option), store=store)
        answer.add_preview(preview)
        cli.show_text(lambda: render_prune_preview(preview))
        if not confirm:
            removal = cli.format_advice(cli.rebuild_command("--confirm", cluster, without=("dry_run", "output")))
            answer.update(findings=list(preview.findings), error=None)
            cli.print_answer(answer, lambda: f"\n{format_next(removal)}" if preview.has_removals else None)
            return FINDINGS if preview.has_findings else 0
        follower = OperationFollower(cli, parse_duration_option(wait_timeout))
        result = follower.start_and_wait(wiring.settings, "prune", preview.request)
    return print_result(result, cli)


# `quorate snapshots import`: make a backup from a snapshot of `etcdctl snapshot save`, k3s or a cron job.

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


# `quorate snapshots`: list the backups that can be restored, and show one.

SNAPSHOTS_SHOWN = 100  # people do not read more

app = typer.Typer(help="List, verify, fetch and remove backups.", no_args_is_help=True, rich_markup_mode=None)

FreshOption = Annotated[
    bool, typer.Option("--fresh", help="Compare the cache with the store now, even if it is recent.")
]
AllSnapshotsOption = Annotated[
    bool, typer.Option("--all", help=f"Include backups before the last {SNAPSHOTS_SHOWN}.")
]
RebuildOption = Annotated[bool, typer.Option("--rebuild", help="Read the whole store again, and replace the cache.")]


@app.command()
def ls(
    ctx: typer.Context,
    cluster: OptionalCluster = "",
    store: StoreName = "",
    fresh: FreshOption = False,
    rebuild: RebuildOption = False,
    everything: AllSnapshotsOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the backups, the newest first.

    Only backups with a trusted manifest count. The table has the newest 100 backups, and the JSON output has all of
    them.
    """
    cli = get_cli_context(ctx, output)
    mode = ReadMode.REBUILD if rebuild else ReadMode.COMPARE if fresh else ReadMode.CACHE
    limit = 0 if everything or cli.is_json else SNAPSHOTS_SHOWN
    backup_list = list_backups(cli.open_settings(), cluster, store, mode=mode, limit=limit)
    cli.print_answer(lambda: build_backup_list_answer(backup_list), lambda: render_backup_list(backup_list))
    return FINDINGS if backup_list.has_findings else 0


@app.command()
def show(
    ctx: typer.Context, snapshot: SnapshotId, store: StoreName = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Show the whole manifest of one backup."""
    cli = get_cli_context(ctx, output)
    wiring = cli.build_wiring()
    manifest = find_snapshot(wiring, snapshot, store, warn=print_warning)
    cli.print_answer(
        lambda: manifest.model_dump(mode="json"),
        lambda: render_manifest(manifest, read_marks(wiring, manifest, store)),
    )
    if not cli.is_json and (untrusted_backup := find_distrust(wiring, manifest)):
        print_text(render_distrust(untrusted_backup, wiring.find_signers(manifest.cluster).backup_keys))
    return 0


app.command()(verify)
app.command()(pull)
app.command()(prune)
app.command("import")(import_snapshot)
app.command()(extract)
app.command()(browse)
app.command()(protect)
app.command()(unprotect)
