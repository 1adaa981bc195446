"""Approve an operation, resolve its hold or cancel it, and fetch the signature of an approval."""

from starlette.responses import Response

from worker.console.operation_cache import read_detail, read_fresh_detail
from worker.console.pages.passkey import get_passkey_origin, read_assertion
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, Right
from worker.service.console.operation_detail import OperationDetail
from worker.service.console.steering import ConsoleSteering, SteeringOffer, open_steering
from worker.service.records.signed_approvals import get_approval_file, list_signed_approvals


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
ROUTES = (
    Action("/operations/{operation}/approve", approve_operation, Right.VIEW),
    Action("/operations/{operation}/resolve", resolve_hold),
    Action("/operations/{operation}/cancel", cancel_operation, Right.VIEW),
    Page("/operations/{operation}/approvals/{number}/{file}", download_approval_file),
)
