"""Elements that the HTML sections share."""

from collections.abc import Iterable, Iterator

from quorate.engine.runbook import Judgement
from quorate.report.compliance import SECTION_HEADINGS
from quorate.report.html_markup import SafeMarkup, build_tag, escape_markup

JUDGEMENT_SIGNS = {
    Judgement.PASSED: ("✓", "good"),
    Judgement.FINDINGS: ("!", "warn"),
    Judgement.FAILED: ("✕", "bad"),
    Judgement.STOPPED: ("■", "bad"),
    Judgement.NOTHING: ("=", "warn"),
    Judgement.OPEN: ("…", "warn"),
}


BLANK_FIELD = build_tag("span", class_="blank")


def render_heading(key: str) -> SafeMarkup:
    return build_tag("h2", SECTION_HEADINGS[key], id=key)


def render_facts(rows: Iterable[tuple[str, str]]) -> SafeMarkup:
    return build_tag(
        "table",
        build_tag(
            "tbody",
            *(build_tag("tr", build_tag("th", label, scope="row"), build_tag("td", value)) for label, value in rows),
        ),
        class_="facts",
    )


def render_html_table(
    names: tuple[str, ...], rows: Iterable[Iterable[SafeMarkup]], numbers: tuple[int, ...] = (), kind: str = ""
) -> SafeMarkup:
    head = [
        build_tag("th", name, scope="col", class_="num" if at in numbers else None) for at, name in enumerate(names)
    ]
    lines = (build_tag("tr", *map(label_cell, row, names)) for row in rows)
    return build_tag(
        "table", build_tag("thead", build_tag("tr", *head)), build_tag("tbody", *lines), class_=kind or None
    )


def label_cell(cell: SafeMarkup, name: str) -> SafeMarkup:
    """Give a cell the name of its column, which a phone shows in place of the table's head."""
    return SafeMarkup(cell.replace(">", f' data-label="{escape_markup(name)}">', 1))


def render_list(said: Iterable[str]) -> Iterator[SafeMarkup]:
    if lines := [build_tag("li", each) for each in said]:
        yield build_tag("ul", *lines)


def render_empty(said: str) -> SafeMarkup:
    return build_tag("p", said, class_="none")
