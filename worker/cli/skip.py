"""`quorate skip`: skip the failed step of a held operation."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.operation_query import run_steering_command
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor


def skip(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Skip the failed step of a held operation.

    Quorate refuses this if a later step depends on that step.

    If you can remove the cause of the failure, do that and use `quorate retry`.
    """
    return run_steering_command(
        get_cli_context(ctx, output), operation, lambda control: control.resolve_hold("skip", get_actor(actor_option))
    )
