"""The signed approvals in the record of an operation, as the files that an auditor gives to `ssh-keygen`."""

import shlex
from contextlib import suppress
from dataclasses import dataclass

from quorate.common.audit import SignedApproval
from quorate.common.errors import Missing
from quorate.engine.approval import APPROVAL_NAMESPACE
from quorate.engine.operation_records import get_type_adapter
from worker.state.operation_record import OperationRecord


@dataclass(frozen=True, slots=True)
class RecordedApproval:
    """The fields of an audit record that has a signed approval."""

    time: str
    signed_approval: SignedApproval
    login: str = ""

    @property
    def files(self) -> dict[str, str]:
        signed = self.signed_approval
        return {"message": signed.message, "message.sig": signed.signature, "allowed_signers": signed.allowed_signers}

    @property
    def verify_command(self) -> str:
        principal = shlex.quote(self.signed_approval.principal)
        return (
            f"ssh-keygen -Y verify -f allowed_signers -I {principal} -n {APPROVAL_NAMESPACE} -s message.sig < message"
        )


def list_signed_approvals(record: OperationRecord | None) -> list[RecordedApproval]:
    """List them in the order of time. A damaged line is left out; `quorate audit verify` reports it."""
    chains, approvals = record.chains.values() if record else (), []
    for line in (line for lines in chains for line in lines if '"signed_approval":' in line):
        with suppress(ValueError):
            approvals.append(get_type_adapter(RecordedApproval).validate_json(line))
    return sorted(approvals, key=lambda each: each.time)


def get_approval_file(record: OperationRecord | None, *, number: str, name: str) -> str:
    """Return one file of an approval. The first approval has the number 1."""
    for position, approval in enumerate(list_signed_approvals(record), 1):
        if str(position) == number and name in approval.files:
            return approval.files[name]
    raise Missing(f"the record has no signed approval {number} with a file {name}")
