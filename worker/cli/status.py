"""`quorate status`, or `quorate` alone: every cluster, its problems, and the one command to run next."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.service.exit_codes import FINDINGS
from worker.service.settings import gc_disabled


def status(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the state of every cluster, and what to do next.

    The overview has the quorum, the newest backup and the running operations of each cluster. `quorate` without a
    command shows the same. The exit code is 3 if there are findings.
    """
    return show_status(ctx, output)


@gc_disabled()
def show_status(ctx: typer.Context, output: OutputForm) -> int:
    import asyncio

    from worker.cli.views.status import render_overview
    from worker.service.json.health import overview_json
    from worker.service.overview import read_overview

    cli = get_cli_context(ctx)
    overview = asyncio.run(read_overview(cli.build_wiring(), print_warning))
    if output is OutputForm.JSON:
        print_json(overview_json(overview, cli.format_advice))
    else:
        print_text(render_overview(overview, cli.style))
    return FINDINGS if overview.has_findings else 0
