"""Answer an error with its status, as a page or as the `error` object of the commands."""

import json
from http import HTTPStatus
from typing import Any

import structlog
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from temporalio.service import RPCError

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Denied, Missing, QuorateError, StillRunning, Unreachable
from worker.console.request import ConsoleRequest
from worker.service.answer import build_error_answer

JSON_SUFFIX = ".json"
STATUS_BY_ERROR = ((Missing, 404), (BadInput, 400), (Unreachable, 503), (StillRunning, 503))  # any other is 409
TITLE_BY_STATUS = {
    400: "The request is not valid",
    403: "This is not allowed",
    404: "There is no such page",
    409: "Quorate has refused this",
    503: "There is no answer",
}
log = structlog.get_logger("quorate.console")


def build_json_response(data: dict[str, Any] | str) -> Response:
    """Send an object, or JSON text whose bytes are sealed."""
    return Response(data if isinstance(data, str) else json.dumps(data) + "\n", media_type="application/json")


def classify_error(error: Exception) -> tuple[int, QuorateError]:
    """Return the status, and the error as a person may read it. The text of a defect goes only to the log."""
    match error:
        case HTTPException(status_code=status):
            return status, {401: Denied, 403: Denied, 404: Missing, 429: Denied}.get(status, BadInput)(error.detail)
        case QuorateError():
            return next((status for kind, status in STATUS_BY_ERROR if isinstance(error, kind)), 409), error
        case RPCError():
            return 503, Unreachable(f"Temporal does not answer: {error.message}", next=advise("doctor"))
        case TimeoutError():
            return 503, Unreachable("Temporal or a store has not answered in time.", next=advise("doctor"))
    log.error("a page of the console has failed", exc_info=error)
    return 500, QuorateError("This is a defect in Quorate. The daemon's log has the details.")


def build_error_response(http: Request, request: ConsoleRequest | None, cause: Exception) -> Response:
    """Build the answer. Without `request`, a guard has refused, and the sender gets nothing but its reason."""
    status, error = classify_error(cause)
    is_viewer = bool(request and request.visitor and request.visitor.can_view)
    if http.scope["path"].endswith(JSON_SUFFIX):
        fields = build_error_answer(error).to_json(request.format_advice if request and is_viewer else str)
        response = build_json_response({"error": fields})
    elif request is None:
        response = PlainTextResponse(f"{error}\n")
    else:
        fields = build_error_answer(error).to_json(request.format_own_command if is_viewer else str)
        title = TITLE_BY_STATUS.get(status, HTTPStatus(status).phrase)
        response = request.render("error.html", title=title, error=fields, status=status, back=find_way_back(request))
    response.status_code = status
    if isinstance(cause, HTTPException):
        response.headers.update(cause.headers or {})
    return response


def find_way_back(request: ConsoleRequest) -> str:
    """Return the page of the console from which the person came."""
    referrer = request.http.headers.get("referer", "")
    return referrer if referrer.startswith(f"{request.sender.origin}/") else "/"
