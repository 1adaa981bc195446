"""The answers of `quorate audit`."""

from collections.abc import Mapping, Sequence
from typing import Any

from worker.service.answer import Answer
from worker.service.records.audit_trail import parse_audit_records
from worker.state.operation_record import OperationRecord


class TrailAnswer(Answer, heading="quorate audit show, verify"):
    operation: str
    where: str
    records: Sequence[Mapping[str, Any]]
    """From `show`, every record with its time, its place and its command or exit code."""


def build_trail_answer(operation: str, record: OperationRecord) -> TrailAnswer:
    return TrailAnswer(operation=operation, where=record.location, records=parse_audit_records(record))


class TrailVerificationAnswer(Answer):
    operation: str
    records: int
    """From `verify`, the number of records."""
    sealed: bool
    """From `verify`, true if the operation has ended and sealed its trail. If it has ended without a seal, `broken`
    says so."""
    broken: Sequence[str] = ()
    """From `verify`, one sentence for each record that is changed, missing or in the wrong place."""
