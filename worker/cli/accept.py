"""`quorate accept`: end the findings about what an operation has left worse."""

import typer

from quorate.errors import BadInput, Failed
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text

FIELDS = ("operation", "accepted")


def accept(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Accept what an operation has made worse.

    Quorate then stops reporting it as a finding. The record of the operation stays as it is.
    """
    from worker.state.regression_records import RegressionRecords

    here = cli_context(ctx)
    with json_errors(here, output, {"operation": operation, "accepted": []}):
        settings = here.settings()
        records = RegressionRecords(settings.operations, settings.state)
        if "/" in operation or not (left := records.list_open_of(operation)):
            raise BadInput(f"nothing is known to be worse since {operation}", next="quorate")
        try:
            records.close(left)
        except OSError as error:
            raise Failed(f"the acceptance cannot be noted in {settings.state}: {error}") from error
    messages = [each.regression.message for each in left]
    if output is OutputForm.JSON:
        print_json({"operation": operation, "accepted": messages})
    else:
        print_text("\n".join(f"accepted  {each}" for each in messages))
    return 0
