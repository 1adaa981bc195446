"""`quorate rollback`: undo a held operation."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_query import send_to_operation
from worker.cli.common.options import ActorOption, OperationId, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.results import HeldChangeAnswer


def rollback(
    ctx: typer.Context,
    operation: OperationId,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Undo a held operation.

    The cluster returns to its state before the operation. The plan marks the step from which no rollback is possible.
    A restore can be rolled back as long as no client was admitted or has written, and the restored data is kept on
    the nodes. After a successful rollback, the exit code is 9.

    If the operation still runs, use `quorate cancel`. To end a held operation and leave the nodes as they are, use
    `quorate abort`. To take back a wrong change of objects or keys, use `quorate revert`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(HeldChangeAnswer, runbook="restore", operation=operation):
        settings, timeout_s = cli.open_settings(), parse_duration_option(wait_timeout)
        send_to_operation(
            settings, operation, lambda control: control.resolve_hold("rollback", get_actor(actor_option))
        )
        result = OperationFollower(cli, timeout_s).follow_operation(settings, operation)
    return print_result(result, cli)
