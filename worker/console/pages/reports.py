"""The recorded operations: whether their audit trails are whole, their recovery times, and their sealed reports."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from starlette.responses import Response

from quorate.common.errors import BadInput
from quorate.report.objectives import JUDGEMENT_SIGNS, judge_outcome
from quorate.runbooks.table import FREQUENT_KINDS
from worker.console.charts import RecoveryPlot, build_recovery_plot
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, read_choice, read_number, select_page
from worker.service.answer import Answer
from worker.service.console.record_selection import (
    ALL_KINDS,
    FIRST_DAY,
    LAST_DAY,
    RecordFilter,
    RecordSelection,
    parse_day,
    require_records,
    select_records,
)
from worker.service.json.operations import build_operation_list_answer, build_record_row
from worker.service.operations.operations_list import list_operations
from worker.service.records.operation_history import FinishedOperation
from worker.service.records.record_lookup import read_local_record
from worker.service.records.report_archive import ARCHIVE_REPORTS_MAX, build_report_archive
from worker.service.threads import start_thread
from worker.state.operation_record import OperationRecord

SELECTION_AGE_S = 30.0
RECORD_ROWS = 25
JSON_ROWS, JSON_ROWS_MAX = 100, 1000  # the default is that of `quorate operations ls`


def parse_record_filter(request: ConsoleRequest) -> RecordFilter:
    query = request.query
    return RecordFilter(
        first_day=request.read_field("from", partial(parse_day, field="from")) or FIRST_DAY,
        last_day=request.read_field("to", partial(parse_day, field="to")) or LAST_DAY,
        cluster=query.get("cluster", "").strip(),
        kind=query.get("kind", ""),
        only_damaged=bool(read_choice(request, "show", ("damaged",))),
    )


async def read_selection(request: ConsoleRequest) -> tuple[RecordSelection, RecoveryPlot | None]:
    fleet, wanted = request.fleet, parse_record_filter(request)

    def select_and_plot() -> tuple[RecordSelection, RecoveryPlot | None]:
        selection = select_records(fleet.finished_operations, wanted, request.settings.inventory)
        return selection, build_recovery_plot(selection.recoveries)

    key = "records", wanted, fleet.records_observed_at
    return await request.read_cached(key, SELECTION_AGE_S, lambda: asyncio.to_thread(select_and_plot))


def read_rows(request: ConsoleRequest, operations: Sequence[str]) -> Iterator[dict[str, Any]]:
    """Read the records of one page. A record that cannot be read keeps its row."""
    root = request.settings.operations
    for name in operations:
        empty_record = OperationRecord(name, str(root / name), {})
        try:
            row = build_record_row(read_local_record(root, name) or empty_record)
        except OSError:
            row = build_record_row(empty_record)
        _, tone = JUDGEMENT_SIGNS[judge_outcome(row.kind, row.outcome or "", ())]
        yield {
            **row.to_json(),
            "tone": tone,
            "record": request.fleet.finished_operations.get(name, FinishedOperation()),
        }


async def show_reports(request: ConsoleRequest) -> Response:
    request.marks_fields = True
    selection, plot = await read_selection(request)
    page = select_page(request, selection.operations, RECORD_ROWS)
    rows = await asyncio.to_thread(lambda: list(read_rows(request, page.rows)))
    names = filter(None, (ALL_KINDS, *selection.kinds, request.query.get("kind")))
    kinds = {"": f"all but {', '.join(FREQUENT_KINDS)}", **{each: each for each in names}}
    return request.render(
        "reports.html",
        kinds=kinds,
        selection=selection,
        plot=plot,
        page=page,
        rows=rows,
        archive_max=ARCHIVE_REPORTS_MAX,
    )


async def read_reports_json(request: ConsoleRequest) -> Answer:
    """List the operations. As with the command, all kinds are listed unless one is named."""
    wanted, limit, among = parse_record_filter(request), read_number(request, "limit", default=JSON_ROWS), None
    if limit > JSON_ROWS_MAX:
        raise BadInput(f"limit {limit}: at most {JSON_ROWS_MAX} operations are listed at once")
    kind = "" if wanted.kind == ALL_KINDS else wanted.kind
    if wanted != RecordFilter(kind=wanted.kind):
        records, inventory = require_records(request.fleet), request.settings.inventory
        selection = await asyncio.to_thread(select_records, records, replace(wanted, kind=ALL_KINDS), inventory)
        among = set(selection.operations)
    operations = await list_operations(request.settings, kind=kind, limit=limit, among=among)
    return await asyncio.to_thread(build_operation_list_answer, operations)


async def download_reports(request: ConsoleRequest) -> Response:
    records, wanted = require_records(request.fleet), parse_record_filter(request)
    selection = await asyncio.to_thread(select_records, records, wanted, request.settings.inventory)
    archive = await start_thread(
        lambda: build_report_archive(request.settings, records, selection.operations, request.person.actor)
    )
    headers = {"Content-Disposition": 'attachment; filename="quorate-reports.zip"'}
    return Response(archive, media_type="application/zip", headers=headers)


ROUTES = (Page("/reports", show_reports, json=read_reports_json), Page("/reports.zip", download_reports))
