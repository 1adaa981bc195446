"""Read the outcome of an operation from its record."""

from collections.abc import Iterator
from typing import Any

from quorate.errors import BadInput, Failed, QuorateError, list_error_kinds
from worker.cli.common.context import CliContext
from worker.cli.views.terminal import join_lines, mark_further_lines

# Each of these fields is in the result of one kind of workflow; `steps` is in those of all that change nodes.
RESULT_FIELDS = frozenset(
    {"steps", "checks", "stored_bytes", "freed_bytes", "verified_bytes", "restored_bytes", "error"}
)


def is_done_by_command(outcome: dict[str, Any]) -> bool:
    """Whether a command did the work itself, so that there is no workflow to watch."""
    return not RESULT_FIELDS & outcome.keys()


def read_recorded_result(outcome: dict[str, Any]) -> Any:
    """Rebuild the recorded result; its fields tell its kind. A recorded error is raised again."""
    from pydantic import TypeAdapter, ValidationError

    from quorate.engine.operation import OperationResult
    from quorate.runbooks.backup import BackupResult
    from quorate.runbooks.drill import DrillResult
    from quorate.runbooks.prove import ProveResult
    from quorate.runbooks.prune import PruneResult
    from quorate.runbooks.verify import VerifyResult

    operation = outcome.get("operation")
    if is_done_by_command(outcome):
        raise BadInput(f"{operation} has already ended", next=f"quorate audit show {operation}")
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
    said = error.get("message", "no reason is on record")
    return kind(f"{operation} failed: {said}", next=f"quorate operations show {operation}")


def format_recorded_outcome(outcome: dict[str, Any], here: CliContext) -> str:
    """Describe for people how an operation without recorded steps ended."""
    from worker.cli.views.results import convert_result

    if is_done_by_command(outcome):
        return join_lines(
            (f"{outcome['outcome']}  {outcome.get('cluster') or ''}".rstrip(), *format_outcome_fields(outcome))
        )
    try:
        return convert_result(read_recorded_result(outcome), here)[1]
    except QuorateError as error:
        return mark_further_lines(str(error))


def format_outcome_fields(outcome: dict[str, Any]) -> Iterator[str]:
    """Yield every field that holds a text or a list of texts, for people."""
    for name, value in outcome.items():
        text = ", ".join(map(str, value)) if isinstance(value, list) else value
        if isinstance(text, str) and text and name not in {"operation", "cluster", "outcome", "next"}:
            yield f"  {name.replace('_', ' '):10} {text}"
