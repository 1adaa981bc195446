"""Read from the records which restores have just failed on the data of a member."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from quorate.diagnosis.failed_restores import FailedRestore
from quorate.engine.operation import OperationResult
from quorate.engine.runbook import Outcome
from quorate.errors import Corrupt, QuorateError
from worker.service.records.results import read_recorded_result
from worker.state.operation_record import OperationRecord, parse_start_time, read_operation_cluster, read_plan

RECENT_S = 6 * 3600.0
READING_STEPS = frozenset({"replay", "take"})


def read_failed_restores(root: Path, cluster: str, now: float) -> Iterator[FailedRestore]:
    """Yield the failures since the last restore that has succeeded, the newest first. Skip unreadable records."""
    for directory in sorted(root.glob("restore-*"), reverse=True):
        if now - parse_start_time(directory.name) > RECENT_S:
            continue
        with suppress(OSError, ValueError, QuorateError):
            if read_operation_cluster(directory) != cluster:
                continue
            files = {name: (directory / name).read_text() for name in ("plan.json", "outcome.json")}
            record = OperationRecord(directory.name, str(directory), files)
            plan, result = read_plan(record), read_recorded_result(record.outcome or {})
            if not (plan and isinstance(result, OperationResult)):
                continue
            if result.served_revision is not None:
                return
            has_failed = any(each.state == "failed" and each.id in READING_STEPS for each in result.steps)
            if plan.chosen.source and result.error and result.outcome == Outcome.UNDONE and has_failed:
                yield FailedRestore(result.operation, plan.chosen.source.member, result.error.kind == Corrupt.kind)
