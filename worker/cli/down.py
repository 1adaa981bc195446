"""`quorate down`: stop the daemon."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_warning


def down(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Stop the daemon.

    A daemon of `quorate up --detach` then also stays down after a reboot.

    Running operations stay where they are, and continue when the daemon runs again.

    The clusters keep running. To stop a cluster, use `quorate freeze`.
    """
    import asyncio

    from worker.cli.views.daemon import format_daemon_state
    from worker.service.daemon.stop import find_settings_for_stop, stop_daemon
    from worker.service.json.daemon import DaemonAnswer, build_daemon_answer

    cli = get_cli_context(ctx, output)
    settings = find_settings_for_stop(cli.config, print_warning)
    with cli.open_answer(DaemonAnswer):
        daemon = asyncio.run(stop_daemon(settings, print_warning))
    cli.print_answer(build_daemon_answer(daemon), lambda: format_daemon_state(daemon))
    return 0
