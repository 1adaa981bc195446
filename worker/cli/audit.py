"""`quorate audit`: show the audit trail of an operation, and verify that it is complete."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, get_colours
lazy from worker.cli.views.audit import render_intact_trail, render_trail
lazy from worker.service.json.audit import TrailVerificationAnswer, build_trail_answer
lazy from worker.service.records.audit_trail import find_trail, verify_trail

app = typer.Typer(
    help="Show and verify the audit trail of an operation.", no_args_is_help=True, rich_markup_mode=None
)


@app.command()
def show(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Show every action of an operation.

    Each action has its time, its node, its exit code and its duration.
    """
    cli = get_cli_context(ctx, output)
    record = find_trail(cli.build_store_wiring(), operation)
    cli.print_answer(lambda: build_trail_answer(operation, record), lambda: render_trail(record))
    return 0


@app.command()
def verify(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Check that nobody has changed an audit trail.

    The exit code is 7 if a record is changed, missing or in the wrong place.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(TrailVerificationAnswer, operation=operation) as answer:
        verification = verify_trail(cli.build_store_wiring(), operation)
        answer.sealed, answer.records = verification.is_sealed, verification.record_count
        answer.broken = verification.problems
        verification.require_intact()
    cli.print_answer(answer, lambda: render_intact_trail(verification, get_colours()))
    return 0
