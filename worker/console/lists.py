"""The parameters of a long list: which rows it shows, and which page of them."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.errors import BadInput
from worker.console.request import ConsoleRequest

PAGE_ROWS = 50


@dataclass(frozen=True)
class ListPage[T]:
    rows: Sequence[T]
    number: int
    last_number: int
    total: int  # of the rows of all pages


def select_page[T](request: ConsoleRequest, rows: Sequence[T], size: int = PAGE_ROWS) -> ListPage[T]:
    """Select the rows of `page`. A number beyond the end gives the last page, because a live list may shrink."""
    last_number = max(1, math.ceil(len(rows) / size))
    number = min(read_number(request, "page", default=1), last_number)
    return ListPage(rows[(number - 1) * size : number * size], number, last_number, len(rows))


def read_number(request: ConsoleRequest, name: str, *, default: int) -> int:
    text = request.query.get(name, "")
    if text and not (text.isdecimal() and int(text)):
        raise BadInput(f"{name} {text!r}: expected a whole number from 1 on")
    return int(text or default)


def read_choice(request: ConsoleRequest, name: str, choices: Collection[str]) -> str:
    """Return a parameter that is one of the choices, or empty."""
    if (text := request.query.get(name, "")) and text not in choices:
        raise BadInput(f"{name} {text!r}: expected one of {', '.join(filter(None, choices))}")
    return text
