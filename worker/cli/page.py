"""`quorate page`: print an installed page, or the section of a gate, a finding or an error."""

from typing import Annotated

import typer

from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.views.terminal import get_columns

PageName = Annotated[
    str,
    typer.Argument(
        metavar="[NAME]",
        help="A runbook such as restore, an alert, or the id of a gate, a finding, a check or an error. Without a "
        "name, all names are listed.",
    ),
]


def page(name: PageName = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Print a runbook, or explain an alert, a gate or a finding.

    An explanation says what it means, what to check and what to do. The command needs no inventory.
    """
    from worker.cli.views.page import render_names, render_page
    from worker.service.json.page import page_index_json, page_json
    from worker.service.kit.wheels import list_pages
    from worker.service.page_index import read_page_index

    index = read_page_index(list_pages())
    if output is OutputForm.JSON:
        print_json(page_json(index, name) if name else page_index_json(index))
    else:
        print_text(render_page(index, name, get_columns()) if name else render_names(index))
    return 0
