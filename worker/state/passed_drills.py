"""Read from the records on which clusters a drill has passed that has restored the cluster itself."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from quorate.drill.coverage import PASSING_VERDICTS
from quorate.runbook_table import get_operation_abilities
from worker.state.operation_record import read_operation_cluster
from worker.state.state_files import read_json_object


def list_drilled_clusters(operations: Path) -> Iterator[str]:
    """Yield the cluster of each such drill. An unreadable record proves nothing, and is skipped."""
    for path in operations.glob("drill-*/outcome.json"):
        with suppress(OSError):
            outcome = read_json_object(path)
            operations_run = map(str, outcome.get("operations") or ())
            has_restored = any(get_operation_abilities(each).restores_cluster for each in operations_run)
            if has_restored and outcome.get("outcome") in PASSING_VERDICTS:
                yield read_operation_cluster(path.parent)
