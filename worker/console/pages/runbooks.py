"""The installed runbooks, under the names that `quorate page` takes. They need neither Temporal nor a store."""

import asyncio
from functools import cache

from starlette.responses import Response

from quorate.common.errors import BadInput, Missing
from worker.console.rendering import render_runbook
from worker.console.request import ConsoleRequest
from worker.console.routes import Page
from worker.service.answer import Answer
from worker.service.json.page import build_page_answer, build_page_list
from worker.service.pages import PageIndex, read_page_index
from worker.service.wheels import list_pages


@cache
def load_page_index() -> PageIndex:
    return read_page_index(list_pages())


def require_page_name(request: ConsoleRequest) -> str:
    try:
        load_page_index().find_parts(request.path["page"])
    except BadInput as error:
        raise Missing(str(error), next=error.advice) from error
    return request.path["page"]


async def show_runbooks(request: ConsoleRequest) -> Response:
    index = load_page_index()
    return request.render("runbooks.html", index=index, groups=index.search_groups(request.query.get("q", "")))


async def show_runbook(request: ConsoleRequest) -> Response:
    runbook = await asyncio.to_thread(render_runbook, load_page_index(), require_page_name(request))
    return request.render("runbook.html", runbook=runbook)


async def read_runbooks_json(_request: ConsoleRequest) -> Answer:
    return build_page_list(load_page_index())


async def read_runbook_json(request: ConsoleRequest) -> Answer:
    return build_page_answer(load_page_index(), require_page_name(request))


ROUTES = (
    Page("/runbooks", show_runbooks, json=read_runbooks_json),
    Page("/runbooks/{page:path}", show_runbook, json=read_runbook_json),
)
