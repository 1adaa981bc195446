"""What the handlers share: their routes, the parameters of a long list, and links to the page of a plan."""

import math
import shlex
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from enum import StrEnum
from urllib.parse import quote, urlencode

from starlette.responses import Response

from quorate.common.advice import Advice
from quorate.common.errors import BadInput
from worker.console.request import ConsoleRequest
from worker.console.request_checks import ADDRESS_BYTES
from worker.service.answer import Answer
from worker.service.console.plan_preview import find_plan_command

# Routes: the pages that a person reads, the actions that they send, and the right that each needs.

Handler = Callable[[ConsoleRequest], Awaitable[Response]]


class Right(StrEnum):
    PUBLIC = "public"  # no login is needed
    LOGIN = "login"  # as PUBLIC, but an error of the handler counts as a failed login
    INVITED = "invited"  # any login, also by an invitation
    VIEW = "view"
    OPERATE = "operate"


@dataclass(frozen=True, slots=True)
class Page:
    """A GET. `json` is served at the path with `.json`. A parameter `{cluster}` has to be in the inventory."""

    path: str
    handler: Handler
    json: Callable[[ConsoleRequest], Awaitable[Answer | str]] | None = None
    right: Right = Right.VIEW


@dataclass(frozen=True, slots=True)
class Action:
    """A POST of a form. Its handler answers with a redirect, or raises the refusal."""

    path: str
    handler: Handler
    right: Right = Right.OPERATE


# The parameters of a long list: which rows it shows, and which page of them.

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


# Link an advised command to the page of its plan.

LINK_BYTES_MAX = ADDRESS_BYTES // 2  # the rest is for the fields of that page


def link_plan(advice: Advice) -> str:
    """Return the address; "" if the command has no plan, or does not fit into an address."""
    if (command := find_plan_command(advice)) is None:
        return ""
    query = urlencode({"command": shlex.join((command.runbook, *command.words))})
    return f"/clusters/{quote(command.cluster)}/plan?{query}" if len(query) <= LINK_BYTES_MAX else ""
