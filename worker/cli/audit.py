"""`quorate audit`: show the audit trail of an operation, and verify that it is complete."""

import typer

from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text

app = typer.Typer(
    help="Show and verify the audit trail of an operation.", no_args_is_help=True, rich_markup_mode=None
)


@app.command()
def show(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Show every action of an operation.

    Each action has its time, its node, its exit code and its duration.
    """
    from worker.cli.views.audit import render_trail
    from worker.service.json.audit import trail_json
    from worker.service.records.audit_trail import find_trail

    record = find_trail(get_cli_context(ctx).build_store_wiring(), operation)
    if output is OutputForm.JSON:
        print_json(trail_json(operation, record))
    else:
        print_text(render_trail(record))
    return 0


@app.command()
def verify(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Check that nobody has changed an audit trail.

    The exit code is 7 if a record is changed, missing or in the wrong place.
    """
    from worker.cli.views.audit import render_intact_trail
    from worker.service.json.audit import trail_verification_json
    from worker.service.records.audit_trail import verify_trail

    cli = get_cli_context(ctx)
    with json_errors(cli, output, trail_verification_json(operation)) as fields:
        verification = verify_trail(cli.build_store_wiring(), operation)
        fields.update(trail_verification_json(operation, verification))
        verification.require_intact()
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        print_text(render_intact_trail(verification, get_colours()))
    return 0
