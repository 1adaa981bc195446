"""The JSON of `quorate audit`."""

from typing import Any

from worker.service.records.audit_trail import TrailVerification, parse_audit_records
from worker.state.operation_record import OperationRecord


def trail_json(operation: str, record: OperationRecord) -> dict[str, Any]:
    return {"operation": operation, "where": record.location, "records": parse_audit_records(record)}


def trail_verification_json(operation: str, verification: TrailVerification | None = None) -> dict[str, Any]:
    """Describe the verification. Without one, the fields are empty."""
    return {
        "operation": operation,
        "sealed": verification.is_sealed if verification else None,
        "records": verification.record_count if verification else None,
        "broken": list(verification.problems) if verification else [],
    }
