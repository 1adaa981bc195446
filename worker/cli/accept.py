"""`quorate accept`: end the findings about what an operation has left worse."""

from collections.abc import Sequence

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.answer import Answer


class Acceptance(Answer, heading="quorate accept"):
    operation: str
    accepted: Sequence[str] = ()
    """The messages of the findings that you have accepted."""


def accept(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Accept what an operation has made worse.

    Quorate then stops reporting it as a finding. The record of the operation stays as it is. This also ends the
    finding about data on a node that the operation has removed.

    To let a plan run that waits for a second person, use `quorate approve`. To take over an operation whose daemon is
    lost, use `quorate adopt`.
    """
    from worker.service.operations.steering import accept_regressions

    cli = get_cli_context(ctx, output)
    with cli.open_answer(Acceptance, operation=operation) as answer:
        answer.accepted = accept_regressions(cli.open_settings(), operation)
    cli.print_answer(answer, lambda: "\n".join(f"accepted  {each}" for each in answer.accepted))
    return 0
