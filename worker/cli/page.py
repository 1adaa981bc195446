"""`quorate page`: print an installed page, or the section of a gate, a finding or an error."""

from typing import TYPE_CHECKING, Annotated

import typer

from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text

if TYPE_CHECKING:
    from worker.service.page_index import PageIndex

PageName = Annotated[
    str,
    typer.Argument(
        metavar="[NAME]",
        help="A runbook such as restore, an alert, or the id of a gate, a finding, a check or an error. Without a "
        "name, all names are listed.",
    ),
]
FOLDER_TITLES = {
    "": "Runbooks",
    "variants": "Special cases of a restore",
    "guides": "Guides",
    "steps": "What Quorate does, step by step",
    "alerts": "Alerts",
}
SECTION_TITLES = {
    "findings": "Findings and advice of `quorate` and `quorate inspect`",
    "gates": "Gates: why a plan is refused",
    "errors": "Errors: why an operation stops",
    "checks": "Checks of `quorate doctor`",
}
LIST_COLUMNS = 80


def page(name: PageName = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Print a runbook, or explain an alert, a gate or a finding.

    An explanation says what it means, what to check and what to do. The command needs no inventory.
    """
    from worker.service.kit_wheels import list_pages
    from worker.service.page_index import get_page_name, read_page_index

    index = read_page_index(list_pages())
    if name and output is OutputForm.JSON:
        print_json({"page": get_page_name(name), "text": index.find_text(name)})
    elif name:
        print_text(index.find_text(name).rstrip())
    elif output is OutputForm.JSON:
        pages = sorted(index.pages, key=lambda each: (index.folders[each] == "alerts", each))
        print_json({"pages": pages, **{kind: sorted(by_id) for kind, by_id in index.sections.items()}})
    else:
        print_text(render_names(index))
    return 0


def format_page_hint(subject: str, first_id: str) -> str:
    """Tell the reader where a gate, a finding or a check is explained."""
    return f"what a {subject} means and what to do: quorate page {first_id}"


def render_names(index: "PageIndex") -> str:
    """List the names in groups. A page that only collects sections follows the ids of these sections."""
    from textwrap import fill

    def list_folder(folder: str) -> list[str]:
        return sorted(name for name, each in index.folders.items() if each == folder)

    groups = {title: list_folder(folder) for folder, title in FOLDER_TITLES.items()}
    groups |= {title: [*sorted(index.sections[kind]), *list_folder(kind)] for kind, title in SECTION_TITLES.items()}
    parts = [
        f"{title}\n"
        + fill("  ".join(names), LIST_COLUMNS, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
        for title, names in groups.items()
    ]
    return "\n\n".join([*parts, "Print one with `quorate page NAME`."])
