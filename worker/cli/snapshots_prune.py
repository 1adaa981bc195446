"""`quorate snapshots prune`: show which backups the retention removes, and remove them with --confirm."""

import typer

from quorate.errors import BadInput
from quorate.runbooks import get_runbook
from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_options import ConfirmOption
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.views.backups import render_prune_preview
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.backups import prune_preview_json
from worker.service.json.values import success_json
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

    cli = get_cli_context(ctx)
    with json_errors(
        cli, output, {**get_runbook("prune").build_empty_result(), "backups": [], "found": []}
    ) as fields:
        check_confirmed_name(cluster, confirm)
        if confirm and dry_run:
            raise BadInput("--dry-run only shows, --confirm removes: use one of them; nothing was started")
        wiring = cli.build_wiring()
        preview = preview_prune(wiring, cluster, get_actor(actor_option), store=store)
        fields.update(prune_preview_json(preview))
        if output is OutputForm.TABLE:
            print_text(render_prune_preview(preview))
        if not confirm:
            if output is OutputForm.JSON:
                print_json(success_json(fields, findings=list(preview.findings)))
            elif preview.has_removals:
                advice = cli.rebuild_command("--confirm", cluster, without=("dry_run", "output"))
                print_text(f"\n{format_next(cli.format_advice(advice))}")
            return FINDINGS if preview.has_findings else 0
        follower = OperationFollower(cli, output, parse_duration_option(wait_timeout), fields)
        result = follower.start_and_wait(wiring.settings, "prune", preview.request)
    return print_result(result, cli, output)
