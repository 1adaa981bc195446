"""`quorate reload`: put the inventory in force now, also an edit that weakens a protection."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor


def reload(ctx: typer.Context, *, actor_option: ActorOption = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Make the daemon read its inventory now.

    The daemon applies most edits by itself. You need this command to confirm an edit that shortens a retention, drops
    a recipient or lowers the approval.
    """
    from worker.cli.views.daemon import render_reload
    from worker.runtime.daemon_status import RESTART_ADVICE
    from worker.service.daemon.reload import check_reload_succeeded, request_reload
    from worker.service.json.daemon import ReloadAnswer

    cli = get_cli_context(ctx, output)
    with cli.open_answer(ReloadAnswer) as answer:
        status = request_reload(cli.open_settings(), get_actor(actor_option))
        answer.outcome, answer.config = status.outcome, status.config
        answer.changed, answer.weakening = status.changed, status.weakening
        answer.findings = [status.problem] if status.problem and not status.error else []
        check_reload_succeeded(status)
    cli.print_answer(answer, lambda: render_reload(status))
    if status.needs_restart:
        cli.show_text(lambda: format_next(cli.format_advice(RESTART_ADVICE)))
    return FINDINGS if status.problem else 0
