"""List the names that `quorate page` accepts."""

from textwrap import fill

from worker.service.page_index import PageIndex

LIST_COLUMNS = 80


def render_names(index: PageIndex) -> str:
    parts = [
        f"{title}\n"
        + fill("  ".join(names), LIST_COLUMNS, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
        for title, names in index.list_groups().items()
    ]
    return "\n\n".join([*parts, "Print one with `quorate page NAME`."])
