"""Render the audit trail of an operation, and the result of its verification."""

from worker.cli.views.terminal import TextColours, format_table
from worker.service.records.audit_trail import TrailVerification, parse_audit_records
from worker.service.text.audit import AUDIT_HEADINGS, build_audit_rows, describe_intact_trail
from worker.state.operation_record import OperationRecord

ARGV_SHOWN = 100


def render_trail(record: OperationRecord) -> str:
    rows = build_audit_rows(parse_audit_records(record), ARGV_SHOWN)
    return format_table([[each.upper() for each in AUDIT_HEADINGS], *rows])


def render_intact_trail(verification: TrailVerification, paint: TextColours) -> str:
    return f"{paint.colour_state('OK')}  {describe_intact_trail(verification)}\n  {verification.record.location}"
