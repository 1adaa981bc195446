"""Routes: the pages that a person reads, the actions that they send, and the right that each needs."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import StrEnum

from starlette.responses import Response

from worker.console.request import ConsoleRequest
from worker.service.answer import Answer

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
