"""`quorate retry`: run the failed step of a held operation again."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.operation_query import run_steering_command
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor


def retry(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Run the failed step of a held operation again.

    Remove the cause of the failure first. If you cannot remove it, and the operation can do without the step, use
    `quorate skip`.
    """
    return run_steering_command(
        get_cli_context(ctx, output),
        operation,
        lambda control: control.resolve_hold("retry", get_actor(actor_option)),
    )
