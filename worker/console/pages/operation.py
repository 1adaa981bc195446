"""The page of one operation, and its sealed report."""

from collections.abc import Awaitable

from starlette.responses import HTMLResponse, Response

from quorate.advice import advise
from quorate.errors import BadInput, Missing, NoAnswer, Unreachable
from quorate.report.html_page import PAGE_POLICY
from quorate.runbook import Lock
from quorate.runbook_table import get_lock
from worker.console.operation_cache import DETAIL_AGE_S, read_detail, read_fresh_detail, read_stores
from worker.console.operation_view import OperationPageView, build_page_view
from worker.console.pages.steering import build_steering_values
from worker.console.plan_links import link_plan
from worker.console.request import ConsoleRequest
from worker.console.routes import Page
from worker.service.answer import Answer
from worker.service.console.operation_detail import OperationDetail
from worker.service.json.operations import build_operation_answer
from worker.service.records.reports import build_sealed_report
from worker.state.operation_record import OperationRecord

REPORT_S = 30.0
# The style of a report is inside its sealed text, so the policy of the other pages would forbid it.
REPORT_POLICY = f"{PAGE_POLICY}; frame-ancestors 'none'"
REPORT_TYPES = {"html": "text/html", "md": "text/markdown", "json": "application/json"}


async def show_operation(request: ConsoleRequest) -> Response:
    view = await read_page_view(request, request.path["operation"])
    detail, cluster = view.detail, request.fleet.clusters.get(view.detail.cluster)
    settings = request.settings.inventory.clusters.get(detail.cluster)
    return request.render(
        "operation.html",
        of=(cluster.name if cluster else "") if view.ending else detail.operation,
        view=view,
        detail=detail,
        cluster=cluster,
        changes_nodes=get_lock(detail.kind) is Lock.NODES,
        has_kubernetes=bool(settings and settings.kubernetes),
        link_plan=link_plan,
        **build_steering_values(request, detail),
    )


def read_page_view(request: ConsoleRequest, operation: str) -> Awaitable[OperationPageView]:
    async def read() -> OperationPageView:
        return build_page_view(await read_fresh_detail(request, operation))

    return request.read_cached(("operation page", operation), DETAIL_AGE_S, read)


async def read_operation_json(request: ConsoleRequest) -> Answer:
    detail = await read_detail(request, request.path["operation"])
    return build_operation_answer(require_record(detail), detail.status)


def require_record(detail: OperationDetail, *, with_trail: bool = False) -> OperationRecord:
    if detail.record is None or (with_trail and not detail.record.chains):
        part = "audit trail" if with_trail else "record"
        raise Missing(f"{detail.operation} has no {part} yet.", next=advise("watch", detail.operation))
    return detail.record


async def show_report(request: ConsoleRequest) -> Response:
    """Show the report exactly as it is sealed. With a format, the browser saves it as a file."""
    form = request.query.get("format", "")
    if form and form not in REPORT_TYPES:
        raise BadInput(f"{form!r} is not a format of a report; the formats are {', '.join(REPORT_TYPES)}")
    text = await seal_report_text(request, form or "html", "" if form else f"/operations/{request.path['operation']}")
    if not form:
        return HTMLResponse(text, headers={"Content-Security-Policy": REPORT_POLICY})
    headers = {"Content-Disposition": f'attachment; filename="{request.path["operation"]}.{form}"'}
    return Response(text, media_type=REPORT_TYPES[form], headers=headers)


async def read_report_json(request: ConsoleRequest) -> str:
    return await seal_report_text(request, "json")


async def seal_report_text(request: ConsoleRequest, form: str, back_path: str = "") -> str:
    detail = await read_detail(request, request.path["operation"])
    operation = require_record(detail).operation
    peers = {run.operation for run in request.fleet.list_finished_runs(detail.cluster)}
    actor = request.person.name

    def build_text() -> str:
        known_peers = peers if operation in peers else ()  # otherwise the fleet is older than the operation
        return build_sealed_report(request.wiring, operation, form, actor, peers=known_peers, back_path=back_path)[1]

    text = await read_stores(request, "reports", (operation, form, actor, back_path), build_text, REPORT_S)
    if isinstance(text, NoAnswer):
        raise Unreachable(f"The report has not been made: {text.reason}", next=advise("report", operation))
    return text


ROUTES = (
    Page("/operations/{operation}", show_operation, json=read_operation_json),
    Page("/operations/{operation}/report", show_report, json=read_report_json),
)
