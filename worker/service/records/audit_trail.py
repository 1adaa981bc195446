"""Read the audit trail of an operation, and verify that it is complete."""

from dataclasses import dataclass
from typing import Any

from quorate.common.advice import advise
from quorate.common.audit import drop_unfinished_line, find_broken_records, is_chain_sealed
from quorate.common.errors import BadInput, Corrupt
from quorate.report.audit_acts import read_audit_records
from worker.runtime.store_wiring import StoreWiring
from worker.service.records.record_lookup import add_stored_files, find_record
from worker.state.operation_record import OperationRecord


@dataclass(frozen=True, slots=True)
class TrailVerification:
    """What the verification of an audit trail has shown."""

    operation: str  # as it was asked for, so it may be `latest`
    record: OperationRecord
    problems: tuple[str, ...]  # records that are changed, missing or in the wrong place

    @property
    def is_sealed(self) -> bool:
        return any(is_chain_sealed(lines) for lines in self.record.chains.values())

    @property
    def record_count(self) -> int:
        return sum(map(len, self.record.chains.values())) - len(self.unfinished_chains)

    @property
    def unfinished_chains(self) -> list[str]:
        """The chains whose last line was not written to its end."""
        return [name for name, lines in self.record.chains.items() if drop_unfinished_line(lines) != lines]

    def require_intact(self) -> None:
        """Corrupt if the trail is damaged."""
        if self.problems:
            raise Corrupt(
                f"the audit trail of {self.operation} is damaged: {'; '.join(self.problems)}",
                next=advise("audit show", self.operation, comment="and compare with the copy in the store"),
            )


def find_trail(wiring: StoreWiring, operation: str) -> OperationRecord:
    """Find the record of an operation. BadInput if it has no audit trail."""
    record = find_record(wiring, operation)
    if not record.chains:
        raise BadInput(f"there is no audit trail of {operation} in {record.location}", next=advise("operations ls"))
    return record


def verify_trail(wiring: StoreWiring, operation: str) -> TrailVerification:
    """Verify the trail. Unless it is sealed and intact, add what only the store has, and verify again."""
    verification = verify_record(operation, find_trail(wiring, operation))
    if verification.problems or not verification.is_sealed:
        return verify_record(operation, add_stored_files(wiring, verification.record))
    return verification


def verify_record(operation: str, record: OperationRecord) -> TrailVerification:
    return TrailVerification(operation, record, find_broken_records(record.chains, len(record.outcome_names)))


def parse_audit_records(record: OperationRecord) -> list[dict[str, Any]]:
    """Parse the records that are readable, and sort them by time. `verify_trail` reports the others."""
    entries = ({"time": "", "seq": 0, **data, "chain": chain} for chain, data in read_audit_records(record.chains))
    return sorted(entries, key=lambda each: (each["time"], each["chain"], each["seq"]))
