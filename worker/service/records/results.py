"""The result of an operation: its exit code, the command to run after a failure, and how to read it from a record."""

from typing import Any, TypeGuard

lazy from pydantic import TypeAdapter, ValidationError

from quorate.common.advice import Advice, advise, decode_advice
from quorate.common.errors import BadInput, Failed, NotApproved, QuorateError, list_error_kinds
from quorate.runbooks.table import get_exit_code, get_operation_abilities, get_operation_kind
lazy from quorate.backup_runbooks.backup import BackupResult
lazy from quorate.backup_runbooks.prune import PruneResult
lazy from quorate.backup_runbooks.verify import VerifyResult
lazy from quorate.drill.prove import ProveResult
lazy from quorate.drill.runbook import DrillResult
lazy from quorate.engine.operation import OperationResult
lazy from quorate.runbooks.row import RunbookResult

# Each of these fields is in the result of one kind of workflow; `steps` is in those of all that change nodes.
RESULT_FIELDS = frozenset(
    {"steps", "checks", "stored_bytes", "freed_bytes", "verified_bytes", "restored_bytes", "error"}
)


def is_restore(operation: str) -> bool:
    return get_operation_abilities(operation).restores_cluster


def is_operation_result(result: RunbookResult) -> TypeGuard[OperationResult]:
    """Whether it is the result of a runbook that changes nodes. Comparing the name avoids loading the engine."""
    return type(result).__name__ == "OperationResult"


def get_result_exit_code(result: RunbookResult) -> int:
    """Return the exit code of the outcome, or that of a missing approval."""
    if is_operation_result(result) and result.error and result.error.kind == NotApproved.kind:
        return NotApproved.exit_code
    return get_exit_code(result)


def advise_after_failure(result: OperationResult) -> Advice:
    """Return the advice of the result's error. If that has none, choose a command by the outcome."""
    if result.error and result.error.next:
        return decode_advice(result.error.next)
    cluster = result.snapshot.partition("/")[0]
    if result.outcome == "held":
        page = advise("page", f"steps/{get_operation_kind(result.operation)}")
        return advise("audit show", result.operation, comment="the commands that ran; then by hand", then=page)
    if result.error and result.error.kind == NotApproved.kind and cluster and is_restore(result.operation):
        return advise("plan restore", cluster)
    return advise("inspect", cluster) if "/" in result.snapshot else advise("status")


def is_done_by_command(outcome: dict[str, Any]) -> bool:
    """Whether a command did the work itself, so that there is no workflow to watch."""
    return not RESULT_FIELDS & outcome.keys()


def read_recorded_result(outcome: dict[str, Any]) -> Any:
    """Rebuild the recorded result; its fields tell its kind. A recorded error is raised again."""
    operation = outcome.get("operation")
    if is_done_by_command(outcome):
        raise BadInput(f"{operation} has already ended", next=advise("audit show", str(operation)))
    if outcome.get("outcome") == "failed" and "checks" not in outcome:
        raise build_recorded_error(outcome)
    by_field: dict[str, Any] = {
        "checks": DrillResult,
        "stored_bytes": BackupResult,
        "freed_bytes": PruneResult,
        "verified_bytes": VerifyResult,
        "restored_bytes": ProveResult,
    }
    kind = next((kind for field, kind in by_field.items() if field in outcome), OperationResult)
    try:
        return TypeAdapter(kind).validate_python(outcome)
    except ValidationError as error:
        raise BadInput(f"the record of {operation} is invalid: {error.errors()[0]['msg']}") from error


def build_recorded_error(outcome: dict[str, Any]) -> QuorateError:
    """Rebuild the error that ended the operation, with its original kind."""
    operation, error = outcome.get("operation"), outcome.get("error") or {}
    kind = {each.kind: each for each in list_error_kinds()}.get(error.get("kind", ""), Failed)
    message = error.get("message", "no reason is on record")
    return kind(f"{operation} failed: {message}", next=advise("operations show", str(operation)))
