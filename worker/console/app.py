"""The console's application. Every request takes the same way: guards, login, right, handler."""

import asyncio
import gzip
import pkgutil
import time
from http import HTTPStatus
from importlib import import_module
from urllib.parse import urlencode

import structlog
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import compile_path
from starlette.types import Receive, Scope, Send

from quorate.common.errors import Missing, QuorateError
from worker.console import pages, request_checks
from worker.console.errors import JSON_SUFFIX, build_error_response, build_json_response
from worker.console.request import ConsoleBackend, ConsoleRequest
from worker.console.request_checks import ANSWER_HEADERS, check_request, read_form
from worker.console.routes import Action, Page, Right

REFRESH_S = 1.0  # for this long, equal open pages share one answer
COMPRESSED_BYTES_MIN = 2048
log = structlog.get_logger("quorate.console")


def list_routes() -> list[Page | Action]:
    modules = (import_module(f"{pages.__name__}.{each.name}") for each in pkgutil.iter_modules(pages.__path__))
    return [route for module in modules for route in getattr(module, "ROUTES", ())]


class ConsoleApp:
    def __init__(self, backend: ConsoleBackend) -> None:
        self.backend = backend
        self.routes = [(compile_path(route.path)[0], route) for route in list_routes()]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        started_at = time.perf_counter()
        response = await self.answer_request(Request(scope, receive))
        for name, value in ANSWER_HEADERS.items():
            response.headers.setdefault(name, value)
        response.headers["Server-Timing"] = f"app;dur={1000 * (time.perf_counter() - started_at):.1f}"
        await response(scope, receive, send)

    async def answer_request(self, http: Request) -> Response:
        request = None
        try:
            request = self.admit_request(http)
            route, wants_json = self.find_route(request)
            if login_redirect := check_right(request, route):
                return login_redirect
            if route is None:
                raise Missing("The console has no page at this address.")
            if (cluster := request.path.get("cluster")) and cluster not in request.settings.inventory.clusters:
                raise Missing(f"The inventory has no cluster {cluster}.")
            async with asyncio.timeout(request_checks.ANSWER_S):
                if isinstance(route, Action):
                    return await run_action(request, route)
                return await show_page(request, route, wants_json=wants_json)
        except Exception as error:  # noqa: BLE001 - every answer gets the same headers, also that of a defect
            return build_error_response(http, request, error)

    def admit_request(self, http: Request) -> ConsoleRequest:
        backend = self.backend
        if (console := backend.settings.inventory.console) is None:
            raise HTTPException(HTTPStatus.FORBIDDEN, "The console is off.")
        request = ConsoleRequest(http, backend, check_request(http, console))
        if request.visitor and request.visitor.can_view:
            backend.rates.requests.count_event(request.visitor.name)
        else:
            backend.rates.anonymous_requests.count_event(request.sender.address)
        return request

    def find_route(self, request: ConsoleRequest) -> tuple[Page | Action | None, bool]:
        """Find the route, and tell whether its JSON is asked for. This sets `request.path`."""
        path, kind = request.http.scope["path"], {"GET": Page, "HEAD": Page, "POST": Action}.get(request.http.method)
        if kind is None:
            raise HTTPException(405, "The console accepts GET, HEAD and POST.", {"Allow": "GET, HEAD, POST"})
        is_cluster_name = path.removeprefix("/clusters/") in request.settings.inventory.clusters  # such as `a.json`
        wants_json = kind is Page and path.endswith(JSON_SUFFIX) and not is_cluster_name
        page_path = path.removesuffix(JSON_SUFFIX) if wants_json else path
        for pattern, route in self.routes:
            if type(route) is kind and (match := pattern.fullmatch(page_path)):
                request.path = match.groupdict()
                return route, wants_json
        return None, wants_json


def check_right(request: ConsoleRequest, route: Page | Action | None) -> Response | None:
    """Refuse a person who lacks the right. A browser without a login gets a redirect to the login page."""
    person, right = request.visitor, route.right if route else Right.VIEW
    if right in {Right.PUBLIC, Right.LOGIN} or (person and right is Right.INVITED):
        return None
    if person is None or not person.can_view:
        if name := request.sender.proxy_user:
            raise HTTPException(HTTPStatus.FORBIDDEN, f"{name} is not listed in console.people of the inventory.")
        if request.http.method != "POST" and "text/html" in request.http.headers.get("accept", ""):
            return request.redirect(f"/login?{urlencode({'next': request.build_link()})}")
        raise HTTPException(HTTPStatus.UNAUTHORIZED, "You are not logged in, or your session has ended.")
    if right is Right.OPERATE and not person.can_operate:
        raise HTTPException(
            HTTPStatus.FORBIDDEN, f"{person.name} may view the console, but only an operator may do this."
        )
    return None


async def show_page(request: ConsoleRequest, page: Page, *, wants_json: bool) -> Response:
    accepts_gzip = "gzip" in request.http.headers.get("accept-encoding", "")

    async def build_response() -> Response:
        if not wants_json:
            response = await call_handler(request, page)
        elif page.json:
            answer = await page.json(request)
            response = build_json_response(
                answer if isinstance(answer, str) else answer.to_json(request.format_advice)
            )
        else:
            raise Missing("This page has no JSON.")
        return compress_body(response) if accepts_gzip else response

    if page.json is None or not request.is_refresh:
        return await build_response()
    key = (
        request.build_link(),
        request.visitor,
        request.sender.origin,
        accepts_gzip,
        request.fleet_source.get_version(),
    )
    return await request.read_cached(key, REFRESH_S, build_response)


async def run_action(request: ConsoleRequest, action: Action) -> Response:
    request.form = await read_form(request.http)
    if action.right not in {Right.VIEW, Right.OPERATE}:
        return await call_handler(request, action)
    person, path = request.person, request.http.scope["path"]
    request.backend.rates.actions.count_event(person.name)
    log.info("action", path=path, person=person.name, login=person.login, address=request.sender.address)
    try:
        return await call_handler(request, action)
    finally:
        request.backend.cache.clear()
        request.fleet_source.request_server_query(request.path.get("cluster", ""))


async def call_handler(request: ConsoleRequest, route: Page | Action) -> Response:
    """Call the handler. If it is one of a login, count its failures."""
    if route.right is not Right.LOGIN:
        return await route.handler(request)
    failed_logins, address = request.backend.rates.failed_logins, request.sender.address
    failed_logins.check_room(address)
    try:
        return await route.handler(request)
    except QuorateError as error:
        log.warning("failed login", address=address, error=str(error))
        failed_logins.count_event(address)
        raise HTTPException(HTTPStatus.FORBIDDEN, str(error)) from error


def compress_body(response: Response) -> Response:
    """Compress here and not in a middleware, so that an answer that many pages share is compressed once."""
    is_text = (response.media_type or "").startswith(("text/", "application/json"))
    if is_text and len(getattr(response, "body", b"")) >= COMPRESSED_BYTES_MIN:
        # With `mtime`, this is one call of zlib and not two. After each, the page waits for the interpreter.
        response.body = gzip.compress(response.body, compresslevel=3, mtime=0)
        response.headers.update(
            {"Content-Encoding": "gzip", "Content-Length": str(len(response.body)), "Vary": "Accept-Encoding"}
        )
    return response
