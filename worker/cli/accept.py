"""`quorate accept`: end the findings about what an operation has left worse."""

import typer

from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.json.open_operation import acceptance_json


def accept(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Accept what an operation has made worse.

    Quorate then stops reporting it as a finding. The record of the operation stays as it is. This also ends the
    finding about data on a node that the operation has removed.

    To let a plan run that waits for a second person, use `quorate approve`. To take over an operation whose daemon is
    lost, use `quorate adopt`.
    """
    from worker.service.operations.steering import accept_regressions

    cli = get_cli_context(ctx)
    with json_errors(cli, output, acceptance_json(operation, [])):
        messages = accept_regressions(cli.open_settings(), operation)
    if output is OutputForm.JSON:
        print_json(acceptance_json(operation, messages))
    else:
        print_text("\n".join(f"accepted  {each}" for each in messages))
    return 0
