"""The audit trail of one operation, filtered by step, node and failure."""

import asyncio
from collections import Counter
from collections.abc import Iterable

from starlette.responses import Response

from quorate.errors import NoAnswer
from worker.console.lists import read_choice, select_page
from worker.console.operation_cache import read_detail, read_fresh_detail, read_stores
from worker.console.operation_view import format_operation_title
from worker.console.pages.operation import require_record
from worker.console.request import ConsoleRequest
from worker.console.routes import Page
from worker.service.answer import Answer
from worker.service.json.audit import build_trail_answer
from worker.service.records.audit_trail import TrailVerification, parse_audit_records, verify_record, verify_trail
from worker.service.text.audit import AUDIT_HEADINGS, build_audit_rows, describe_intact_trail
from worker.state.operation_record import OperationRecord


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


ROUTES = (Page("/operations/{operation}/audit", show_audit, json=read_audit_json),)
