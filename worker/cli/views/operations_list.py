"""The table of `quorate operations ls`."""

import time
from collections.abc import Iterator
from datetime import datetime

from quorate.common.advice import AdviceFormat
from quorate.common.quantities import format_seconds
from quorate.common.released_strings import mark_unproved
from worker.cli.views.open_operation import format_waiting
from worker.cli.views.terminal import format_table
from worker.service.json.operations import OperationRow, build_operation_rows
from worker.service.operations.open_operation import APPROVAL, CHOICE
from worker.service.operations.operations_list import OperationList

HEADING = ("OPERATION", "CLUSTER", "STATE", "WHEN", "WHO", "TOOK")
WAITING_STATES = {APPROVAL: "waits for approval", CHOICE: "held"}  # in JSON, `state` is the word that Temporal uses


def format_operation_list(
    operations: OperationList, format_advice: AdviceFormat, console_url: str = ""
) -> Iterator[str]:
    """Yield the table, what each open operation waits for, and what the list leaves out."""
    rows = build_operation_rows(operations.records, operations.runs, operations.statuses)
    yield format_table([HEADING, *map(format_operation_cells, rows)]) if rows else "no operation is on record"
    if operations.older_count:
        yield f"{operations.older_count} older operations are not shown: add --all, or --kind KIND"
    for status in operations.statuses:
        yield from (
            f"\n{status.run.operation}: {line}" for line in format_waiting(status, format_advice, console_url)
        )
    if operations.server_error:
        yield f"{operations.server_error}: running operations are unknown"


def format_operation_cells(row: OperationRow) -> list[str]:
    """Format a row for people: start in the local time zone, and the duration, also of a running operation."""
    started_at = datetime.fromisoformat(row.began).timestamp() if row.began else 0
    if row.state == "running" and started_at:
        duration = f"{format_seconds(time.time() - started_at)} so far"
    else:
        duration = "-" if row.duration_s is None else format_seconds(row.duration_s)
    return [
        row.operation,
        row.cluster or "-",
        WAITING_STATES.get(row.waits_for or "", row.state),
        time.strftime("%m-%d %H:%M", time.localtime(started_at)) if started_at else "-",
        mark_unproved(row.actor or "") or "-",
        duration,
    ]
