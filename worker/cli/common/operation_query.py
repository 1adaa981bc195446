"""Find one operation, and send it a command."""

from collections.abc import Awaitable, Callable
lazy import asyncio

from quorate.common.advice import advise
from worker.cli.common.context import CliContext
from worker.cli.common.output import print_warning
from worker.cli.views.terminal import format_next
from worker.service.json.open_operation import DecisionAnswer
lazy from worker.inventory_file import Settings
lazy from worker.service.operations.steering import OperationControl, control_operation


def run_steering_command(cli: CliContext, operation: str, send: Callable[[OperationControl], Awaitable[str]]) -> int:
    """Send a command to the operation, then print what was sent and how to follow its effect."""
    with cli.open_answer(DecisionAnswer, operation=operation) as answer:
        answer.done = send_to_operation(cli.open_settings(), operation, send)
    answer.next = advise("watch", operation)
    cli.print_answer(answer, lambda: f"{operation}: {answer.done}\n{format_next(cli.format_advice(answer.next))}")
    return 0


def send_to_operation[T](settings: Settings, operation: str, send: Callable[[OperationControl], Awaitable[T]]) -> T:
    """Find the operation, and send it a command."""

    async def find_and_send() -> T:
        async with control_operation(settings, operation, print_warning) as control:
            return await send(control)

    return asyncio.run(find_and_send())
