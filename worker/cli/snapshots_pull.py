"""`quorate snapshots pull`: write the snapshot or the bundle of a backup into a file."""

from pathlib import Path
from typing import Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.options import OutputOption, SnapshotId, StoreName
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.views.backups import render_pulled_files, render_steps_by_hand

FileArgument = Annotated[
    Path | None, typer.Argument(metavar="[FILE]", help="Write into this new file. Only its owner can read it.")
]
BundleOption = Annotated[
    Path | None,
    typer.Option(
        "--bundle",
        metavar="FILE",
        help="Write the bundle of the backup into this tar file. It contains private keys in plain text.",
    ),
]


def pull(
    ctx: typer.Context,
    snapshot: SnapshotId,
    to: FileArgument = None,
    *,
    at: AtOption = None,
    revision: RevisionOption = None,
    bundle: BundleOption = None,
    store: StoreName = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Write the snapshot of a backup into a file.

    The file is verified and has the bytes that etcd sent, so that you can use it with `etcdutl snapshot restore`.
    With --bundle, you also get the files of the nodes: certificates, keys, units and settings. For a cluster
    without SSH, the command also prints the steps that restore the file.

    With --at or --revision, name only the cluster. The file is then the snapshot of that moment.

    To get Kubernetes objects as files, use `quorate snapshots extract`. To look at them with kubectl, use `quorate
    snapshots browse`.
    """
    from worker.cli.common.local_progress import open_local_progress
    from worker.service.backups.pull import plan_steps_by_hand, prepare_pull, pull_backup
    from worker.service.backups.verify import CheckedSnapshot

    cli = get_cli_context(ctx, output)
    snapshot_file, bundle_file = (path.absolute() if path else None for path in (to, bundle))
    with cli.open_answer(CheckedSnapshot) as answer:
        if not (to or bundle):
            raise BadInput("nothing to do: expected FILE, --bundle FILE or both")
        wiring = cli.build_wiring()
        request = prepare_pull(
            wiring,
            snapshot,
            snapshot_file=snapshot_file,
            bundle_file=bundle_file,
            store=store,
            answer=answer,
            warn=print_warning,
            choice=read_moment_choice(at, revision),
        )
        heading = f"PULL {request.manifest.id}"
        with open_local_progress(
            cli, heading=heading, titles=request.step_titles, place=request.store or "any store"
        ) as progress:
            manifest = pull_backup(wiring, request, progress, answer)
        if steps := snapshot_file and plan_steps_by_hand(wiring, manifest, snapshot_file):
            answer.by_hand = steps
    cli.print_answer(
        answer,
        lambda: render_pulled_files(manifest, request.moment, snapshot_file=snapshot_file, bundle_file=bundle_file),
    )
    if steps:
        cli.show_text(lambda: render_steps_by_hand(manifest.cluster, steps, cli.style))
    return 0
