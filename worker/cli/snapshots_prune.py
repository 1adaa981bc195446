"""`quorate snapshots prune`: show which backups the retention removes, and remove them with --confirm."""

import typer

from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_options import ConfirmOption
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.views.backups import render_prune_preview
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.backups import PruneAnswer
from worker.service.requester import check_confirmed_name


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
    from worker.service.backups.prune import preview_prune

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
