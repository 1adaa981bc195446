"""`quorate snapshots`: list the backups that can be restored, and show one."""

from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OptionalCluster, OutputOption, SnapshotId, StoreName
from worker.cli.common.output import OutputForm, print_text, print_warning
from worker.cli.snapshots_browse import browse
from worker.cli.snapshots_extract import extract
from worker.cli.snapshots_import import import_snapshot
from worker.cli.snapshots_protect import protect, unprotect
from worker.cli.snapshots_prune import prune
from worker.cli.snapshots_pull import pull
from worker.cli.snapshots_verify import verify
from worker.cli.views.backups import render_backup_list
from worker.service.exit_codes import FINDINGS
from worker.service.json.backups import build_backup_list_answer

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
    from worker.service.backups.listing import ReadMode, list_backups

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
    from worker.cli.views.manifest import render_distrust, render_manifest
    from worker.service.backups.lookup import find_distrust, find_snapshot, read_marks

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
