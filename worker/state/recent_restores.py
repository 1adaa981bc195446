"""Read from the records which restores this machine has made, and which have just failed on a member's data."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from quorate.diagnosis.failed_restores import FailedRestore
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.engine.record_layout import ADMISSION_FILE
from quorate.errors import CommandFailed, Corrupt, DidNotConverge, Failed, QuorateError
from quorate.runbook import Outcome
from worker.state.operation_record import OperationRecord, parse_start_time, read_operation_cluster, read_plan
from worker.state.state_files import read_state_file

RECENT_S = 6 * 3600.0
READING_STEPS = frozenset({"replay", "take"})
# A cancel, a full disk or a silent node or store says nothing about the data.
DATA_ERROR_KINDS = frozenset({Corrupt.kind, Failed.kind, CommandFailed.kind, DidNotConverge.kind})
OWN_DATA_ERROR_KINDS = frozenset({Corrupt.kind, DidNotConverge.kind})  # there, a full disk fails a command


def has_restored_id(root: Path, operation: str, cluster_id: str) -> bool:
    """Tell whether a record of this machine confirms that a restore has made this cluster id."""
    directory = root / Path(operation).name
    paths = (*directory.glob("outcome*.json"), directory / ADMISSION_FILE)
    results = (read_state_file(path, get_type_adapter(OperationResult)) for path in paths)
    return any(each and each.cluster_id == cluster_id for each in results)


def read_failed_restores(root: Path, cluster: str, now: float) -> Iterator[FailedRestore]:
    """Yield the failures since the last restore that has succeeded, the newest first."""
    for plan, result in read_recent_restores(root, cluster, now):
        if result.served_revision is not None:
            return
        source, error = plan.chosen.source, result.error
        if not (source and error) or source.operation or result.outcome != Outcome.UNDONE:
            continue
        failed_steps = {each.id for each in result.steps if each.state == "failed"}
        is_own_damage = plan.chosen.first_member and "stage" in failed_steps and error.kind in OWN_DATA_ERROR_KINDS
        if is_own_damage or (failed_steps & READING_STEPS and error.kind in DATA_ERROR_KINDS):
            yield FailedRestore(result.operation, source.member, is_damage=error.kind == Corrupt.kind)


def read_recent_restores(root: Path, cluster: str, now: float) -> Iterator[tuple[Plan, OperationResult]]:
    """Yield the restores that have ended, the newest first. Skip unreadable records."""
    for directory in sorted(root.glob("restore-*"), reverse=True):
        with suppress(OSError, ValueError, QuorateError):
            if now - parse_start_time(directory.name) <= RECENT_S and read_operation_cluster(directory) == cluster:
                files = {name: (directory / name).read_text() for name in ("plan.json", "outcome.json")}
                record = OperationRecord(directory.name, str(directory), files)
                if plan := read_plan(record):
                    yield plan, get_type_adapter(OperationResult).validate_python(record.outcome)
