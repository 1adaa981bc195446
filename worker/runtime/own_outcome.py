"""The record of work that a process does itself, without a workflow."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from activities.path_checks import path_exists
from quorate.common.errors import Failed, QuorateError
from worker.state.state_files import write_json_file

if TYPE_CHECKING:
    from activities.adapters.local.audit_files import FileJournals


@contextmanager
def seal_outcome(
    root: Path, journals: FileJournals, operation: str, success: str, fields: dict[str, Any]
) -> Iterator[None]:
    """Record the outcome of work that this process does itself, and seal its audit trail, also after a failure."""
    outcome, failure = "failed", dict[str, Any]()
    try:
        yield
        outcome = success
    except QuorateError as error:
        failure = {"error": {"kind": error.kind, "message": str(error)}}
        raise
    except KeyboardInterrupt:
        failure = {"error": {"kind": Failed.kind, "message": "it was interrupted"}}
        raise
    finally:
        directory = root / operation
        if path_exists(directory):
            record = {**fields, **failure, "operation": operation, "outcome": outcome}
            write_json_file(directory / "outcome.json", record)
            journals.at(operation).seal()
