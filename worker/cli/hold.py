"""`quorate retry`, `skip`, `rollback` and `abort` resolve a hold; `quorate cancel` stops an operation."""

import typer

from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_query import run_steering_command, send_to_operation
from worker.cli.common.options import ActorOption, OperationId, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.open_operation import unknown_result_json


def retry(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Run the failed step of a held operation again."""
    return run_steering_command(
        get_cli_context(ctx),
        operation,
        lambda control: control.resolve_hold("retry", get_actor(actor_option)),
        output,
    )


def skip(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Skip the failed step of a held operation.

    Quorate refuses this if a later step depends on that step.
    """
    return run_steering_command(
        get_cli_context(ctx), operation, lambda control: control.resolve_hold("skip", get_actor(actor_option)), output
    )


def rollback(
    ctx: typer.Context,
    operation: OperationId,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Undo a held operation.

    The cluster returns to its state before the operation. This is possible as long as no client was admitted. The
    restored data is kept on the nodes. After a successful rollback, the exit code is 9.
    """
    cli = get_cli_context(ctx)
    fields = unknown_result_json(operation)
    with json_errors(cli, output, fields, runbook="restore"):
        settings, timeout_s = cli.open_settings(), parse_duration_option(wait_timeout)
        send_to_operation(
            settings, operation, lambda control: control.resolve_hold("rollback", get_actor(actor_option))
        )
        result = OperationFollower(cli, output, timeout_s, fields).follow_operation(settings, operation)
    return print_result(result, cli, output)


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
    """
    cli = get_cli_context(ctx)
    with json_errors(cli, output, {"operation": operation}, runbook="restore"):
        result = send_to_operation(
            cli.open_settings(), operation, lambda control: control.abort(get_actor(actor_option))
        )
    return print_result(result, cli, output)


def cancel(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Stop a running operation and undo it.

    The running step ends first. The operation is undone only if etcd was not started again. A proof by a restore
    stops at once, and its files in the sandbox are removed.
    """
    return run_steering_command(
        get_cli_context(ctx), operation, lambda control: control.cancel(get_actor(actor_option)), output
    )
