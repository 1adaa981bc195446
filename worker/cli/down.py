"""`quorate down`: stop the daemon."""

import typer

from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning


def down(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Stop the daemon.

    A daemon of `quorate up --detach` then also stays down after a reboot.

    Running operations stay where they are, and continue when the daemon runs again.

    The clusters keep running. To stop a cluster, use `quorate freeze`.
    """
    import asyncio

    from worker.cli.views.daemon import format_daemon_state
    from worker.service.daemon.stop import find_settings_for_stop, stop_daemon
    from worker.service.json.daemon import daemon_json

    cli = get_cli_context(ctx)
    settings = find_settings_for_stop(cli.config, print_warning)
    with json_errors(cli, output, {"daemon": None}):
        daemon = asyncio.run(stop_daemon(settings, print_warning))
    if output is OutputForm.JSON:
        print_json(daemon_json(daemon))
    else:
        print_text(format_daemon_state(daemon))
    return 0
