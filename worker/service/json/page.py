"""The answers of `quorate page`."""

from collections.abc import Sequence

from worker.service.answer import Answer
from worker.service.pages import PageIndex, get_page_name


class PageAnswer(Answer, heading="quorate page"):
    page: str
    """The name that you have asked for."""
    text: str
    """The text of that page, in Markdown."""


class PageList(Answer):
    pages: Sequence[str]
    """The names of all pages. This field and the next three appear if you give no name."""
    gates: Sequence[str]
    """The ids of the gates that have an explanation."""
    findings: Sequence[str]
    """The ids of the findings that have an explanation."""
    checks: Sequence[str]
    """The ids of the checks of `doctor` that have an explanation."""


def build_page_answer(index: PageIndex, name: str) -> PageAnswer:
    return PageAnswer(page=get_page_name(name), text=index.find_text(name))


def build_page_list(index: PageIndex) -> PageList:
    """List the pages, those of alerts last, and the ids of each kind of section."""
    pages = sorted(index.pages, key=lambda each: (index.folders[each] == "alerts", each))
    return PageList(pages=pages, **{kind: sorted(by_id) for kind, by_id in index.sections.items()})
