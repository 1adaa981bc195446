"""The pages of runbooks/, as `quorate page` prints them."""

from functools import cache

from worker.service.pages import PageIndex, read_page_index
from worker.service.wheels import list_pages


@cache
def get_page_index() -> PageIndex:
    return read_page_index(list_pages())


def read_page(name: str) -> str:
    return get_page_index().pages[name]
