"""The pages of one operation: its state, its audit trail and its report, and the actions that steer it."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Iterable

from starlette.responses import HTMLResponse, Response

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Missing, NoAnswer, Unreachable
from quorate.report.html_page import PAGE_POLICY
from quorate.runbooks.row import Lock
from quorate.runbooks.table import get_lock
from worker.console.operation_cache import DETAIL_AGE_S, read_detail, read_fresh_detail, read_stores
from worker.console.operation_view import OperationPageView, build_page_view, format_operation_title
from worker.console.pages.login import get_passkey_origin, read_assertion
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, Right, link_plan, read_choice, select_page
from worker.service.answer import Answer
from worker.service.console.operation_detail import OperationDetail
from worker.service.console.steering import ConsoleSteering, SteeringOffer, open_steering
from worker.service.json.audit import build_trail_answer
from worker.service.json.operations import build_operation_answer
from worker.service.records.audit_trail import TrailVerification, parse_audit_records, verify_record, verify_trail
from worker.service.records.reports import build_sealed_report
from worker.service.records.signed_approvals import get_approval_file, list_signed_approvals
from worker.service.text.audit import AUDIT_HEADINGS, build_audit_rows, describe_intact_trail
from worker.state.operation_record import OperationRecord

# Approve an operation, resolve its hold or cancel it, and fetch the signature of an approval.


def build_steering_values(request: ConsoleRequest, detail: OperationDetail) -> dict[str, object]:
    """Build what `steering.html` and `signed_approvals.html` show on the page of an operation."""
    return {"offer": build_offer(request, detail), "signed_approvals": list_signed_approvals(detail.record)}


def build_offer(request: ConsoleRequest, detail: OperationDetail) -> SteeringOffer:
    return SteeringOffer(detail, request.person, get_passkey_origin(request))


async def read_steering(request: ConsoleRequest) -> ConsoleSteering:
    detail = await read_fresh_detail(request, request.path["operation"])
    return await open_steering(request.operations, build_offer(request, detail), request.wiring.signatures)


def redirect_to_operation(request: ConsoleRequest) -> Response:
    return request.redirect(f"/operations/{request.path['operation']}")


async def approve_operation(request: ConsoleRequest) -> Response:
    steering, form = await read_steering(request), request.form
    await steering.approve(
        digest=form.get("digest", ""),
        until=form.get("until", ""),
        typed_name=form.get("confirm", ""),
        assertion=read_assertion(request),
    )
    return redirect_to_operation(request)


async def resolve_hold(request: ConsoleRequest) -> Response:
    steering, form = await read_steering(request), request.form
    await steering.resolve_hold(
        run_id=form.get("run", ""),
        hold=form.get("hold", ""),
        choice=form.get("choice", ""),
        typed_name=form.get("confirm", ""),
    )
    return redirect_to_operation(request)


async def cancel_operation(request: ConsoleRequest) -> Response:
    steering = await read_steering(request)
    await steering.cancel(typed_name=request.form.get("confirm", ""), reason=request.form.get("reason", ""))
    return redirect_to_operation(request)


async def download_approval_file(request: ConsoleRequest) -> Response:
    detail, name = await read_detail(request, request.path["operation"]), request.path["file"]
    text = get_approval_file(detail.record, number=request.path["number"], name=name)
    headers = {"Content-Disposition": f'attachment; filename="{name}"'}
    return Response(text, headers=headers, media_type="application/octet-stream")  # a text would get the ending .txt


# An approver need not be an operator, so the service decides who may approve and cancel.


# The page of one operation, and its sealed report.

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


# The audit trail of one operation, filtered by step, node and failure.


async def verify_shown_trail(request: ConsoleRequest, record: OperationRecord) -> TrailVerification:
    """Only a trail with problems needs the stores, which may have the chain of another daemon."""
    operation = record.operation
    problems = (await asyncio.to_thread(verify_record, operation, record)).problems
    if problems:
        answer = await read_stores(
            request, "records", (operation, problems), lambda: verify_trail(request.wiring, operation)
        )
        if not isinstance(answer, NoAnswer):
            return answer
        problems = (*problems, f"the chains of other daemons are unknown: {answer.reason}")
    return TrailVerification(operation, record, problems)


async def show_audit(request: ConsoleRequest) -> Response:
    detail = await read_fresh_detail(request, request.path["operation"])
    verification = await verify_shown_trail(request, require_record(detail, with_trail=True))
    rows = build_audit_rows(parse_audit_records(verification.record))
    steps, nodes = count_choices(row.step for row in rows), count_choices(row.place for row in rows)
    step, node = read_choice(request, "step", steps), read_choice(request, "node", nodes)
    failures = [row for row in rows if row.has_failed]
    shown = failures if read_choice(request, "show", ("failed",)) else rows
    return request.render(
        "audit.html",
        of="",
        detail=detail,
        title=format_operation_title(detail.kind, detail.cluster),
        verification=verification,
        summary=describe_intact_trail(verification),
        headings=AUDIT_HEADINGS,
        steps=steps,
        nodes=nodes,
        action_count=len(rows),
        failure_count=len(failures),
        page=select_page(request, [row for row in shown if step in {"", row.step} and node in {"", row.place}]),
    )


def count_choices(values: Iterable[str]) -> dict[str, str]:
    """Return the label of each value of a filter, with its number of actions."""
    return {"": "all"} | {value: f"{value} ({count})" for value, count in Counter(values).items() if value}


async def read_audit_json(request: ConsoleRequest) -> Answer:
    detail = await read_detail(request, request.path["operation"])
    return build_trail_answer(detail.operation, require_record(detail, with_trail=True))


ROUTES = (
    Page("/operations/{operation}", show_operation, json=read_operation_json),
    Page("/operations/{operation}/report", show_report, json=read_report_json),
    Action("/operations/{operation}/approve", approve_operation, Right.VIEW),
    Action("/operations/{operation}/resolve", resolve_hold),
    Action("/operations/{operation}/cancel", cancel_operation, Right.VIEW),
    Page("/operations/{operation}/approvals/{number}/{file}", download_approval_file),
    Page("/operations/{operation}/audit", show_audit, json=read_audit_json),
)
