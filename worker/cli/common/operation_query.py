"""Find one operation, and send it a command."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from worker.cli.common.context import CliContext, json_errors
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.cli.views.terminal import format_next
from worker.service.json.open_operation import steering_json

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.service.operations.steering import OperationControl


def run_steering_command(
    cli: CliContext, operation: str, send: Callable[[OperationControl], Awaitable[str]], output: OutputForm
) -> int:
    """Send a command to the operation, then print what was sent and how to follow its effect."""
    with json_errors(cli, output, {"operation": operation, "done": None}):
        effect = send_to_operation(cli.open_settings(), operation, send)
    data = steering_json(operation, effect, cli.format_advice)
    if output is OutputForm.JSON:
        print_json(data)
    else:
        print_text(f"{operation}: {effect}\n{format_next(data['next'])}")
    return 0


def send_to_operation[T](settings: Settings, operation: str, send: Callable[[OperationControl], Awaitable[T]]) -> T:
    """Find the operation, and send it a command."""
    from worker.service.operations.steering import control_operation

    async def find_and_send() -> T:
        async with control_operation(settings, operation, print_warning) as control:
            return await send(control)

    return asyncio.run(find_and_send())
