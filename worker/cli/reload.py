"""`quorate reload`: put the inventory in force now, also an edit that weakens a protection."""

import typer

from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
from worker.service.json.values import success_json


def reload(ctx: typer.Context, *, actor_option: ActorOption = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Make the daemon read its inventory now.

    The daemon applies most edits by itself. You need this command to confirm an edit that shortens a retention, drops
    a recipient or lowers the approval.
    """
    from worker.cli.views.daemon import render_reload
    from worker.runtime.daemon_status import RESTART_ADVICE
    from worker.service.daemon.reload import check_reload_succeeded, request_reload
    from worker.service.json.daemon import reload_json

    cli = get_cli_context(ctx)
    with json_errors(cli, output, reload_json(None)) as fields:
        status = request_reload(cli.open_settings(), get_actor(actor_option))
        fields.update(reload_json(status))
        check_reload_succeeded(status)
    if output is OutputForm.JSON:
        print_json(success_json(fields))
    else:
        print_text(render_reload(status))
        if status.needs_restart:
            print_text(format_next(cli.format_advice(RESTART_ADVICE)))
    return FINDINGS if status.problem else 0
