"""The resources of an open page: its style, its script, and the events that keep it up to date."""

import hashlib
import time
from http import HTTPStatus
from pathlib import Path

from starlette.responses import Response

from quorate.common.errors import Missing
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, Right

MEDIA_TYPES = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
STATIC_FILES = {
    path.name: path.read_bytes()
    for path in Path(__file__).parent.with_name("static").iterdir()
    if path.suffix in MEDIA_TYPES
}
PROGRESS_S = 2.0  # interval at which the page of an open operation is fetched again


async def send_static_file(request: ConsoleRequest) -> Response:
    name = request.path["name"]
    if name not in STATIC_FILES:
        raise Missing("The console has no such file.")
    headers = {"Cache-Control": "no-cache", "ETag": f'W/"{hashlib.sha256(STATIC_FILES[name]).hexdigest()[:16]}"'}
    if request.http.headers.get("if-none-match") == headers["ETag"]:
        return Response(status_code=HTTPStatus.NOT_MODIFIED, headers=headers)
    return Response(STATIC_FILES[name], headers=headers, media_type=MEDIA_TYPES[Path(name).suffix])


async def stream_events(request: ConsoleRequest) -> Response:
    """Send the events of the fleet, of a cluster or of an operation, for as long as the login is valid."""
    subject = request.query.get("of", "fleet")

    def get_version() -> object:
        if subject == "fleet":
            return request.fleet_source.get_version()
        if subject in request.backend.settings.inventory.clusters:
            return request.fleet_source.get_version(subject)
        return time.monotonic() // PROGRESS_S

    return request.backend.events.open_stream(get_version, lambda: request.identify_person() is not None)


ROUTES = (Page("/static/{name}", send_static_file, right=Right.PUBLIC), Page("/events", stream_events))
