"""The routes that docs/reference/console.md promises."""

import re
from dataclasses import dataclass

from tests.support.repository import ROOT

ROUTES_PAGE = (ROOT / "docs/reference/console.md").read_text().partition("\n## Routes of the console\n")[2]
ROUTE_ROW = re.compile(r"^\| `(/\S*)` \|(.*?)\| (\w+) \| (?:\[`quorate (.*?)`\])?", re.MULTILINE)


@dataclass(frozen=True)
class DocumentedRoute:
    method: str
    path: str
    names: list[str]  # of its parameters or fields
    right: str
    command: str  # that prints its JSON; "" if it has none


DOCUMENTED_ROUTES = [
    DocumentedRoute(method, path, re.findall(r"`(\w+)`", names), right, command)
    for method, text in zip(("GET", "POST"), ROUTES_PAGE.split("\n### Actions\n"), strict=True)
    for path, names, right, command in ROUTE_ROW.findall(text)
]
