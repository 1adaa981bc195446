"""`quorate retry`, `skip`, `rollback` and `abort` resolve a hold; `quorate cancel` stops an operation."""

import asyncio
from typing import TYPE_CHECKING, Any

import typer

from quorate.errors import Refusal, StillRunning
from quorate.runbooks import get_runbook
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, OperationId, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.views.results import print_result
from worker.service.inputs import get_actor, parse_duration_option

if TYPE_CHECKING:
    from quorate.engine.runbook import RunbookResult
    from worker.runtime.operations_client import OperationRun, OperationsClient

from worker.cli.common.operation_query import run_steering_command, send_to_operation

RECORDED_S = 30.0


def retry(
    ctx: typer.Context, operation: OperationId, *, who: ActorOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Run the failed step of a held operation again."""

    async def send(client: "OperationsClient", found: "OperationRun") -> str:
        return await resolve_hold(client, found, "retry", get_actor(who))

    return run_steering_command(cli_context(ctx), operation, send, output)


def skip(
    ctx: typer.Context, operation: OperationId, *, who: ActorOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Skip the failed step of a held operation.

    Quorate refuses this if a later step depends on that step.
    """

    async def send(client: "OperationsClient", found: "OperationRun") -> str:
        return await resolve_hold(client, found, "skip", get_actor(who))

    return run_steering_command(cli_context(ctx), operation, send, output)


def rollback(
    ctx: typer.Context,
    operation: OperationId,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Undo a held operation.

    The cluster returns to its state before the operation. This is possible as long as no client was admitted. The
    restored data is kept on the nodes. After a successful rollback, the exit code is 9.
    """

    async def send(client: "OperationsClient", found: "OperationRun") -> str:
        return await resolve_hold(client, found, "rollback", get_actor(who))

    here = cli_context(ctx)
    fields: dict[str, Any] = {
        **get_runbook("restore").empty_result(),
        "steps": [],
        "operation": operation,
    }
    with json_errors(here, output, fields, runbook="restore"):
        settings, patience_s = here.settings(), parse_duration_option(wait_timeout)
        send_to_operation(settings, operation, send)
        result = OperationFollower(here, output, patience_s, fields).follow(settings, operation)
    return print_result(result, here, output)


def abort(
    ctx: typer.Context, operation: OperationId, *, who: ActorOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """End a held operation without undoing it.

    Nothing more is changed. Processes that the operation has barred stay barred, and its claims stay on the nodes.
    The exit code is 10.
    """

    async def send(client: "OperationsClient", found: "OperationRun") -> "RunbookResult":
        await resolve_hold(client, found, "abort", get_actor(who))
        return await wait_for_recorded_result(client, found)

    here = cli_context(ctx)
    with json_errors(here, output, {"operation": operation}, runbook="restore"):
        result = send_to_operation(here.settings(), operation, send)
    return print_result(result, here, output)


def cancel(
    ctx: typer.Context, operation: OperationId, *, who: ActorOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Stop a running operation and undo it.

    The running step ends first. The operation is undone only if etcd was not started again. A proof by a restore
    stops at once, and its files in the sandbox are removed.
    """

    async def send(client: "OperationsClient", found: "OperationRun") -> str:
        if not found.cleans_up:
            raise Refusal(f"{operation} is a {found.kind}, which cannot be undone; it ends by itself")
        upshot = await client.update(found, "cancel", get_actor(who))
        return f"cancelled by {get_actor(who)}: {upshot}"

    return run_steering_command(cli_context(ctx), operation, send, output)


async def resolve_hold(client: "OperationsClient", found: "OperationRun", choice: str, who: str) -> str:
    """Resolve the present hold. An earlier hold accepts no resolution."""
    from quorate.engine.operation import HoldResolution
    from quorate.engine.plan import HoldChoice

    hold, operation = (await client.glimpse_of(found)).hold, found.operation
    if hold is None or not found.open:
        if choice == "rollback" and found.kind == "restore" and not found.open:
            raise Refusal(
                f"{operation} has ended, and clients may have written since; to return to the previous data, "
                "restore what it has kept",
                next=f"quorate plan restore {found.cluster} --from-kept {operation}",
            )
        raise Refusal(f"{operation} is not held, so there is nothing to {choice}", next=f"quorate watch {operation}")
    update = f"{operation}/{hold.number}/{choice}"
    await client.update(found, "resolve", HoldResolution(hold.number, HoldChoice(choice), who), update)
    return f"{choice} at step {hold.step} by {who}"


async def wait_for_recorded_result(client: "OperationsClient", found: "OperationRun") -> "RunbookResult":
    """Wait until the outcome is recorded, and return it; an unavailable store delays that."""
    try:
        return await asyncio.wait_for(client.result(found), RECORDED_S)
    except TimeoutError:
        raise StillRunning(
            f"{found.operation} is aborted, but its outcome is not recorded yet",
            next=f"quorate watch {found.operation}",
        ) from None
