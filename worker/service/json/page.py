"""The JSON of `quorate page`."""

from typing import Any

from worker.service.page_index import PageIndex, get_page_name


def page_json(index: PageIndex, name: str) -> dict[str, Any]:
    return {"page": get_page_name(name), "text": index.find_text(name)}


def page_index_json(index: PageIndex) -> dict[str, Any]:
    """List the pages, those of alerts last, and the ids of each kind of section."""
    pages = sorted(index.pages, key=lambda each: (index.folders[each] == "alerts", each))
    return {"pages": pages, **{kind: sorted(by_id) for kind, by_id in index.sections.items()}}
