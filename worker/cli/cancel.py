"""`quorate cancel`: stop a running operation and undo it."""

from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.operation_query import run_steering_command
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor

CancelReasonOption = Annotated[
    str,
    typer.Option(
        "--reason", metavar="TEXT", help="Say why. The requester, the audit trail and the report get this text."
    ),
]


def cancel(
    ctx: typer.Context,
    operation: OperationId,
    *,
    reason: CancelReasonOption = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Stop a running operation and undo it.

    The running step ends first. From the point of no return on, Quorate refuses this command. In a restore, that
    point is the start of etcd. A proof by a restore stops at once, and its files in the sandbox are removed.

    If the operation is held after a failed step, use `quorate rollback` to undo it, or `quorate abort` to end it
    without an undo.
    """
    return run_steering_command(
        get_cli_context(ctx, output),
        operation,
        lambda control: control.cancel(get_actor(actor_option), reason=reason),
    )
