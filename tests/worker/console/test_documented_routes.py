"""docs/reference/console.md says what the console serves."""

import inspect
import re
from http import HTTPStatus

from tests.support.cli.documented_routes import DOCUMENTED_ROUTES, ROUTES_PAGE
from tests.support.repository import ROOT
from worker.console.app import list_routes
from worker.console.errors import TITLE_BY_STATUS
from worker.console.routes import Page

READ_NAME = re.compile(r'(?:(?:query|form)(?:\.get\(|\.getlist\(|\[)|read_(?!stores)\w+\(request, |_field\()"(\w+)"')
SOURCE = "".join(path.read_text() for path in (ROOT / "worker/console").rglob("*.py"))


def get_path(route):
    return route.path.replace(":path}", "}")


def test_every_route_is_documented_with_its_method_right_and_json():
    served = [
        (
            "GET" if isinstance(each, Page) else "POST",
            get_path(each),
            each.right.replace("login", "public"),
            bool(getattr(each, "json", None)),
        )
        for each in list_routes()
    ]
    assert sorted(served) == sorted(
        (each.method, each.path, each.right, bool(each.command)) for each in DOCUMENTED_ROUTES
    )


def test_documented_parameters_and_fields_are_those_that_the_handlers_read():
    names_by_path, names_by_module = {each.path: each.names for each in DOCUMENTED_ROUTES}, {}
    for route in list_routes():
        module = inspect.getmodule(getattr(route.handler, "func", route.handler))
        names_by_module.setdefault(module, set()).update(names_by_path[get_path(route)])
    for module, names in names_by_module.items():
        assert set(READ_NAME.findall(inspect.getsource(module))) <= names, module.__name__
    assert set().union(*names_by_module.values()) == set(READ_NAME.findall(SOURCE))


def test_every_status_of_the_console_is_documented():
    documented = set(map(int, re.findall(r"\b\d{3}\b", ROUTES_PAGE.partition("## Status codes")[2])))
    named = {HTTPStatus[name].value for name in re.findall(r"HTTPStatus\.([A-Z_]+)", SOURCE)}
    numbered = set(map(int, re.findall(r"HTTPException\(\s*(\d{3})", SOURCE)))
    assert named | numbered | set(TITLE_BY_STATUS) <= documented
