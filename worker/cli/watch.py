"""`quorate watch`: follow an operation to its end."""

import asyncio
from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.options import OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_warning
from worker.service.inputs import parse_duration_option
from worker.service.json.results import ChangeAnswer

WatchedOperation = Annotated[
    str,
    typer.Argument(
        metavar="[OPERATION]",
        help="Follow this operation. The default is the running operation, or the newest if none runs.",
    ),
]


def watch(
    ctx: typer.Context,
    operation: WatchedOperation = "",
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Follow an operation until it ends.

    Ctrl-C ends only the display, and the operation continues. The exit code is that of the operation.
    """
    from worker.service.operations.operations_list import find_latest_operation, read_final_result
    from worker.service.records.record_lookup import LATEST_OPERATION

    cli = get_cli_context(ctx, output)
    settings = cli.open_settings()
    with cli.open_answer(ChangeAnswer, runbook="restore", operation=operation or None) as answer:
        if operation in {"", LATEST_OPERATION}:
            operation = answer.operation = asyncio.run(find_latest_operation(settings, print_warning))
        result = asyncio.run(read_final_result(settings, operation))
        if result is None:
            follower = OperationFollower(cli, parse_duration_option(wait_timeout))
            result = follower.follow_operation(settings, operation)
    return print_result(result, cli)
