"""`quorate operations`: list the running and the recorded operations, and show one."""

from typing import Annotated
lazy import asyncio

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.views.open_operation import format_waiting
lazy from worker.cli.views.operations_list import format_operation_list
lazy from worker.cli.views.recorded_outcome import render_record
lazy from worker.service.json.operations import build_operation_answer, build_operation_list_answer
lazy from worker.service.operations.operations_list import list_operations, list_operations_if_idle, read_open_status
lazy from worker.service.records.record_lookup import find_record
lazy from worker.service.settings import open_settings_in_force

OPERATIONS_SHOWN = 100

LimitOption = Annotated[
    int,
    typer.Option(
        "--limit",
        metavar="N",
        min=1,
        help="Show only this many of the newest operations. Running operations are always shown.",
    ),
]
AllOption = Annotated[bool, typer.Option("--all", help="Show every operation, without a limit.")]
KindOption = Annotated[
    str, typer.Option("--kind", metavar="KIND", help="Show only operations of this kind, such as `restore`.")
]

app = typer.Typer(help="List and show running and past operations.", no_args_is_help=True, rich_markup_mode=None)


@app.command()
def ls(
    ctx: typer.Context,
    *,
    limit: LimitOption = OPERATIONS_SHOWN,
    everything: AllOption = False,
    kind: KindOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the running and the recorded operations.

    The newest operation is first.
    """
    cli, limit = get_cli_context(ctx, output), 0 if everything else limit
    settings = open_settings_in_force(cli.config) or cli.open_settings()
    operations = list_operations_if_idle(settings, kind=kind, limit=limit) or asyncio.run(
        list_operations(cli.settings or cli.open_settings(), kind=kind, limit=limit, warn=print_warning)
    )
    cli.print_answer(
        lambda: build_operation_list_answer(operations),
        lambda: "\n".join(format_operation_list(operations, cli.format_advice, cli.console_url)),
    )
    return 0


@app.command()
def show(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the plan and the outcome of one operation.

    The path of its audit trail is shown too. The exit code is 0 whatever the outcome was.
    """
    cli = get_cli_context(ctx, output)
    record = find_record(cli.build_store_wiring(), operation)
    status = asyncio.run(read_open_status(cli.open_settings(), record.operation))
    cli.print_answer(lambda: build_operation_answer(record, status), lambda: render_record(record, cli.style))
    if status:
        cli.show_text(lambda: "\n".join(format_waiting(status, cli.format_advice, cli.console_url)) or None)
    return 0
