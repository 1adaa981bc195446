"""Read from the records of operations what they have left worse, and note what is mended or accepted."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from pydantic import ValidationError

from quorate.comparison.descriptions import Regression
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.record_layout import CLUSTER_FILE
from quorate.runbook import Outcome
from quorate.runbook_table import get_operation_abilities
from worker.state.record_names import list_record_names
from worker.state.state_files import append_line, read_lines

CLOSED_DIRECTORY = "regressions"  # in the state directory; a file for each operation, a line for each closed entry
LIST_BEGINNINGS = ('"worse":[{', '"starting":[{')  # text in an outcome, which is canonical JSON


@dataclass(frozen=True, slots=True)
class OpenRegression:
    """A regression that was not seen mended yet. One that was `starting` at the end has not been reported."""

    operation: str
    cluster: str
    ended: float
    regression: Regression
    starting: bool

    @property
    def line(self) -> str:
        """The line that stands for this regression in the file of closed ones."""
        return json.dumps(self.regression.observation.key)


@dataclass(frozen=True, slots=True)
class RegressionRecords:
    """The regressions in the records under `operations`. The state directory has the list of closed ones."""

    operations: Path
    state: Path

    def list_open(self, cluster: str) -> tuple[OpenRegression, ...]:
        """List the open regressions of a cluster, the oldest operation first."""
        names = list_record_names(self.operations)
        node_operations = [name for name in names if get_operation_abilities(name).changes_nodes]
        node_operations.sort(key=lambda name: name.rpartition("-")[2])
        return tuple(
            each for name in node_operations for each in self.list_open_of_operation(name) if each.cluster == cluster
        )

    def list_open_of_operation(self, operation: str) -> tuple[OpenRegression, ...]:
        try:
            recorded = read_regressions(self.operations / operation)
        except OSError:
            return ()  # it has not ended yet
        closed_lines = read_lines(self.state / CLOSED_DIRECTORY / operation) if recorded else []
        return tuple(each for each in recorded if each.line not in closed_lines)

    def close(self, regressions: Iterable[OpenRegression]) -> None:
        """Record that these regressions are mended or accepted; OSError if the state directory cannot be written."""
        for regression in regressions:
            append_line(self.state / CLOSED_DIRECTORY / regression.operation, regression.line)


@cache
def read_regressions(directory: Path) -> tuple[OpenRegression, ...]:
    """Read an outcome, which never changes. An aborted operation is left out: it has the finding `claimed`."""
    path = directory / "outcome.json"
    text = path.read_text(errors="replace")
    if not any(each in text for each in LIST_BEGINNINGS):
        return ()
    try:
        result = get_type_adapter(OperationResult).validate_json(text)
    except ValidationError:
        return ()
    if result.outcome == Outcome.HELD:
        return ()
    cluster, ended_at = (directory / CLUSTER_FILE).read_text(), path.stat().st_mtime
    return tuple(
        OpenRegression(directory.name, cluster, ended_at, each, starting=each in result.starting)
        for each in (*result.worse, *result.starting)
    )
