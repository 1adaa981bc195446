"""`quorate restore`: show the plan, ask for confirmation, start the restore, wait for its end."""

from typing import TYPE_CHECKING

import typer

from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.operation_options import RestoreFlags, SharedOptions, add_restore_flags, add_shared_options
from worker.cli.common.options import ClusterName, StoreName

if TYPE_CHECKING:
    from worker.service.operations.plan_and_run import PlannedRequest

IMPORT_STEP = "import"


@add_shared_options(after={"reason": ("powered_off", "without"), "incident": ("store",)})
@add_restore_flags()
def restore(
    ctx: typer.Context, cluster: ClusterName, *, flags: RestoreFlags, store: StoreName = "", shared: SharedOptions
) -> int:
    """Restore from a backup, a snapshot file, a moment or a member.

    Quorate shows the plan and asks before it changes anything. The present data is kept on the nodes. If a step fails
    before etcd starts, everything is undone. Without a quorum, one member may serve first while the others join it.

    `--snapshot ./snapshot.db` restores a file of `etcdctl snapshot save`, K3s or RKE2, and `--snapshot MEMBER:/PATH`
    one that lies on a node. After you confirm, Quorate imports the file into the store.

    After the loss of a site, `--snapshot OLD/latest` puts a backup of the cluster OLD onto blank machines.

    A restore replaces the data of the whole cluster. If only some objects were deleted or changed, use `quorate
    undelete` or `quorate revert`. If one member is broken and the others have a quorum, use `quorate replace-member`.

    To see only the plan, add --dry-run. `quorate plan restore` shows the same plan, and can never start a restore.
    """
    from worker.cli.common.planned_command import run_planned_command

    cli = get_cli_context(ctx, shared.output)

    def import_file(planned: PlannedRequest) -> PlannedRequest:
        return import_confirmed_file(cli, planned) if planned.plan.chosen.file else planned

    return run_planned_command(
        ctx,
        "restore",
        cluster,
        shared,
        lambda: flags.read_options(cli, cluster),
        store=store,
        before_start=import_file,
    )


def import_confirmed_file(cli: CliContext, planned: PlannedRequest) -> PlannedRequest:
    """Import the file of the plan, and show that as one step."""
    from worker.cli.common.local_progress import open_local_progress
    from worker.service.backups.file_restore import import_planned_file

    wiring, store = cli.build_wiring(settings=cli.settings), planned.request.store.place
    titles = {IMPORT_STEP: "Import the file into the store"}
    with (
        open_local_progress(cli, heading="IMPORT", titles=titles, place=store) as progress,
        progress.track_step(IMPORT_STEP),
    ):
        return import_planned_file(wiring, planned, progress.report_activity)
