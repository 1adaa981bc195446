"""`quorate watch`: follow an operation to its end."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import NoDaemon
from quorate.runbooks import get_runbook
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.views.recorded_outcome import is_done_by_command, read_recorded_result
from worker.cli.views.results import print_result
from worker.service.changed_members import complete_watched_change
from worker.service.inputs import parse_duration_option
from worker.service.server_query import ask_server, ask_server_or_none

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationRun


WatchedOperation = Annotated[
    str,
    typer.Argument(
        metavar="[OPERATION]",
        help="Follow this operation. The default is the running operation, or the newest if none runs.",
    ),
]


def watch(
    ctx: typer.Context,
    operation: WatchedOperation = "",
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Follow an operation until it ends.

    Ctrl-C ends only the display, and the operation continues. The exit code is that of the operation.
    """
    from worker.service.record_lookup import LATEST_OPERATION, read_local_record

    here = cli_context(ctx)
    settings = here.settings()
    fields: dict[str, Any] = {
        **get_runbook("restore").empty_result(),
        "steps": [],
        "operation": operation or None,
    }
    with json_errors(here, output, fields, runbook="restore"):
        operation = fields["operation"] = (
            find_latest_operation(settings) if operation in {"", LATEST_OPERATION} else operation
        )
        over = read_local_record(settings.operations, operation)
        if over and over.outcome and not is_operation_running(settings, operation):
            result = read_recorded_result(over.outcome)
        else:
            follower = OperationFollower(here, output, parse_duration_option(wait_timeout), fields)
            result = follower.follow(settings, operation)
    return print_result(complete_watched_change(result, here), here, output)


def find_latest_operation(settings: "Settings") -> str:
    """Return the running operation, else the last that ended. Unreachable if no server answers."""
    from worker.service.record_lookup import find_last_ended

    try:
        open_now = ask_server(settings, lambda client: client.open())
    except NoDaemon:
        open_now = ()
    if open_now:
        return choose_main_operation(open_now)
    return find_last_ended(settings.operations, lambda outcome: not is_done_by_command(outcome))


def choose_main_operation(open_now: "Iterable[OperationRun]") -> str:
    """Prefer a drill to the operations that it started, then one that changes nodes, then the newest."""
    return max(open_now, key=lambda each: (each.kind == "drill", each.changes_nodes, each.began)).operation


def is_operation_running(settings: "Settings", operation: str) -> bool:
    """Ask the server. An adopted operation runs again, although an outcome is recorded."""
    open_now = ask_server_or_none(settings, lambda client: client.open()) or ()
    return any(each.operation == operation for each in open_now)
