"""Find one operation, and send it a command."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from worker.cli.common.context import CliContext, json_errors
from worker.cli.common.follow import open_operations
from worker.cli.common.output import OutputForm, print_json, print_text

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationRun, OperationsClient

from worker.cli.operations import T


def run_steering_command(
    here: CliContext,
    operation: str,
    send: "Callable[[OperationsClient, OperationRun], Awaitable[str]]",
    output: OutputForm,
) -> int:
    """Send a command to the operation, then print what was sent and how to follow its effect."""
    with json_errors(here, output, {"operation": operation, "done": None}):
        done = send_to_operation(here.settings(), operation, send)
    following = here.format_advice(f"quorate watch {operation}")
    if output is OutputForm.JSON:
        print_json({"operation": operation, "done": done, "next": following})
    else:
        print_text(f"{operation}: {done}\nnext: {following}")
    return 0


def send_to_operation(
    settings: "Settings", operation: str, send: "Callable[[OperationsClient, OperationRun], Awaitable[T]]"
) -> T:
    """Find the operation, and send it a command."""

    async def run() -> T:
        async with open_operations(settings) as client:
            return await send(client, await client.find(operation))

    return asyncio.run(run())
