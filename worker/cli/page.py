"""`quorate page`: print an installed page, or the section of a gate, a finding or an error."""

from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.views.terminal import get_columns
lazy from worker.cli.views.page import render_names, render_page
lazy from worker.service.json.page import build_page_answer, build_page_list
lazy from worker.service.pages import read_page_index
lazy from worker.service.wheels import list_pages

PageName = Annotated[
    str,
    typer.Argument(
        metavar="[NAME]",
        help="A runbook such as restore, an alert, or the id of a gate, a finding, a check or an error. Without a "
        "name, all names are listed.",
    ),
]


def page(ctx: typer.Context, name: PageName = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Print a runbook, or explain an alert, a gate or a finding.

    An explanation says what it means, what to check and what to do. The command needs no inventory.
    """
    cli, index = get_cli_context(ctx, output), read_page_index(list_pages())
    if name:
        cli.print_answer(lambda: build_page_answer(index, name), lambda: render_page(index, name, get_columns()))
    else:
        cli.print_answer(build_page_list(index), lambda: render_names(index))
    return 0
