"""`quorate abort`: end a held operation without undoing it."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import print_result
from worker.cli.common.operation_query import send_to_operation
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor
from worker.service.json.results import HeldChangeAnswer


def abort(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """End a held operation without undoing it.

    Nothing more is changed. Processes that the operation has barred stay barred, and its claims stay on the nodes.
    The exit code is 10.

    To undo the held operation, use `quorate rollback`. If the operation still runs or waits for approval, use
    `quorate cancel`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(HeldChangeAnswer, runbook="restore", operation=operation):
        result = send_to_operation(
            cli.open_settings(), operation, lambda control: control.abort(get_actor(actor_option))
        )
    return print_result(result, cli)
