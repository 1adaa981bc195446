"""`quorate operations`, and the commands that steer one: watch, approve, retry, skip, rollback, abort, cancel."""

from collections.abc import Sequence
from textwrap import indent
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from quorate.errors import QuorateError
from quorate.text.control_characters import show_on_one_line
from quorate.text.step_titles import reword_step_title
from worker.cli.common.context import CliContext, cli_context
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.cli.views.open_operation import (
    format_waiting,
    open_operation_json,
)
from worker.cli.views.recorded_outcome import format_recorded_outcome, read_recorded_result
from worker.cli.views.results import find_following_command
from worker.cli.views.terminal import format_error_lines
from worker.service.server_query import ask_server, ask_server_or_none

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus
    from worker.state.operation_record import OperationRecord


T = TypeVar("T")
FIELDS = ("operation", "done")
OPERATIONS_SHOWN = 100

LimitOption = Annotated[
    int,
    typer.Option(
        "--limit",
        metavar="N",
        min=1,
        help="Show only this many of the newest operations. Running operations are always shown.",
    ),
]
AllOption = Annotated[bool, typer.Option("--all", help="Show every operation, without a limit.")]
KindOption = Annotated[
    str, typer.Option("--kind", metavar="KIND", help="Show only operations of this kind, such as `restore`.")
]

app = typer.Typer(help="List and show running and past operations.", no_args_is_help=True, rich_markup_mode=None)


@app.command()
def ls(
    ctx: typer.Context,
    *,
    limit: LimitOption = OPERATIONS_SHOWN,
    everything: AllOption = False,
    kind: KindOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the running and the recorded operations.

    The newest operation is first.
    """
    from worker.cli.views.format import format_table
    from worker.service.operations_list import (
        HEADING,
        build_operation_rows,
        choose_operations,
        format_operation_cells,
        read_recent_operations,
    )
    from worker.service.record_lookup import read_local_record
    from worker.state.record_names import list_record_names

    settings = (here := cli_context(ctx)).settings()
    silence: QuorateError | None = None
    found: Sequence[OperationRun] = ()
    glimpses: Sequence[OperationStatus] = ()
    try:
        found, glimpses = ask_server(
            settings, lambda client: read_recent_operations(client, 0 if everything or kind else limit)
        )
    except QuorateError as error:
        silence = error
    shown, older = choose_operations(list_record_names(settings.operations), found, kind, 0 if everything else limit)
    glimpses = [each for each in glimpses if each.found.operation in shown]
    records = filter(None, (read_local_record(settings.operations, name) for name in shown))
    newest_first = build_operation_rows(records, (each for each in found if each.operation in shown), glimpses, here)
    if output is OutputForm.JSON:
        print_json({"operations": newest_first, "older": older, "daemon": silence is None})
        return 0
    print_text(
        format_table([HEADING, *map(format_operation_cells, newest_first)])
        if newest_first
        else "no operation is on record"
    )
    if older:
        print_text(f"{older} older operations are not shown: add --all, or --kind KIND")
    for glimpse in glimpses:
        for line in format_waiting(glimpse, here):
            print_text(f"\n{glimpse.found.operation}: {line}")
    if silence:
        print_text(f"{silence}: running operations are unknown")
    return 0


@app.command()
def show(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the plan and the outcome of one operation.

    The path of its audit trail is shown too. The exit code is 0 whatever the outcome was.
    """
    from worker.service.record_lookup import find_record

    here = cli_context(ctx)
    found = find_record(here.wiring(), operation)
    now = find_running_operation_status(here.settings(), found.operation)
    if output is OutputForm.JSON:
        chains = {name: len(lines) for name, lines in found.chains.items()}
        data = {
            "where": found.where,
            "digest": compute_plan_digest(found),
            "plan": found.plan,
            "outcome": found.outcome,
            "audit": chains,
            "now": open_operation_json(now, here) if now else None,
        }
        print_json({"operation": found.operation, **data})
    else:
        print_text(render_operation(found, here))
        for line in format_waiting(now, here) if now else ():
            print_text(line)
    return 0


def find_running_operation_status(settings: "Settings", operation: str) -> "OperationStatus | None":
    """Return the status of a running operation; None if it is closed, or if no server answers."""

    async def look(client: "OperationsClient") -> "OperationStatus | None":
        found = next((each for each in await client.open() if each.operation == operation), None)
        return await client.glimpse_of(found) if found else None

    return ask_server_or_none(settings, look)


def compute_plan_digest(record: "OperationRecord") -> str | None:
    """Compute the digest of the approved plan again from its record."""
    from worker.state.operation_record import read_plan

    plan = read_plan(record)
    return plan.chosen.digest() if plan else None


def render_operation(found: "OperationRecord", here: CliContext) -> str:
    from quorate.text.quantities import format_seconds
    from worker.cli.views.format import format_table
    from worker.cli.views.plan import render_plan
    from worker.cli.views.results import render_restore_result
    from worker.state.operation_record import read_plan

    lines = [f"{get_colours()(found.operation, 'bold')}  {found.where}"]
    plan, whole = (found.plan or {}).get("chosen", {}), read_plan(found)
    if whole and not found.outcome:  # a person who is asked for approval has to read all of it
        lines.append(f"\n{render_plan(whole, here)}\n")
    elif plan:
        source = f" from {plan['snapshot']['id']}" if plan["snapshot"]["id"] else ""
        lines.append(f"{plan['runbook']} of {plan['cluster']}{source}, digest {compute_plan_digest(found)}")
        lines += [f"  lost: {show_on_one_line(each)}" for each in (found.plan or {}).get("losses", [])]
    if found.outcome and "note" in found.outcome:
        lines.append(
            show_on_one_line(f"{found.outcome['outcome']}  {found.outcome['cluster']}: {found.outcome['note']}")
        )
    if found.outcome and "steps" in found.outcome:
        result = read_recorded_result(found.outcome)
        lines.append(render_restore_result(result, here))
        titles = {step.key: reword_step_title(step.title) for step in whole.chosen.steps} if whole else {}
        titles |= {f"undo-{key}": f"Undo: {title}" for key, title in titles.items()}
        rows = [
            [step.id, step.host, step.state, format_seconds(step.duration_s or 0), titles.get(step.id, "")]
            for step in result.steps
        ]
        lines.append(format_table([["STEP", "HOST", "STATE", "TOOK", "WHAT"], *rows], "  "))
        if result.error:
            following = here.format_advice(result.error.next or find_following_command(result))
            lines.append(indent(format_error_lines(result.error.message, following), "  "))
    elif found.outcome and "note" not in found.outcome:
        lines.append(format_recorded_outcome(found.outcome, here))
    elif not found.outcome:
        lines.append(
            f"no outcome is on record: it still runs, or was lost; {here.format_advice(f'quorate watch {found.operation}')}"
        )
    count = sum(map(len, found.chains.values()))
    lines.append(f"audit: {count} records; {here.format_advice(f'quorate audit verify {found.operation}')}")
    return "\n".join(lines)
