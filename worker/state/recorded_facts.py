"""Read from the records what earlier operations have done: restores, drills, copied files, and what is worse."""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from pydantic import ValidationError

from quorate.cluster.comparison.regressions import Regression
from quorate.common.errors import CommandFailed, Corrupt, DidNotConverge, Failed, QuorateError
from quorate.diagnosis.context import FailedRestore
from quorate.drill.coverage import PASSING_VERDICTS
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.engine.record_layout import ADMISSION_FILE, CLUSTER_FILE
from quorate.report.audit_acts import read_audit_records
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import get_operation_abilities
from worker.state.operation_record import (
    OperationRecord,
    list_record_names,
    parse_start_time,
    read_operation_cluster,
    read_plan,
)
from worker.state.state_files import append_line, read_json_object, read_lines, read_state_file

# Read from the records which restores this machine has made, and which have just failed on a member's data.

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


# Read from the records on which clusters a drill has passed that has restored the cluster itself.


def list_drilled_clusters(operations: Path) -> Iterator[str]:
    """Yield the cluster of each such drill. An unreadable record proves nothing, and is skipped."""
    for path in operations.glob("drill-*/outcome.json"):
        with suppress(OSError):
            outcome = read_json_object(path)
            operations_run = map(str, outcome.get("operations") or ())
            has_restored = any(get_operation_abilities(each).restores_cluster for each in operations_run)
            if has_restored and outcome.get("outcome") in PASSING_VERDICTS:
                yield read_operation_cluster(path.parent)


# Read from the records of `quorate init` which files it has copied from a node.


def read_init_copies(operations: Path) -> dict[str, dict[str, str]]:
    """Return by cluster, and by local path, the path on the node. The last `init` of a cluster counts."""
    copies: dict[str, dict[str, str]] = {}
    for name in sorted(name for name in list_record_names(operations) if name.startswith("init-")):
        outcome = read_json_object(operations / name / "outcome.json")
        if outcome.get("outcome") == "written":
            paths = (operations / name).glob("audit/*.jsonl")
            chains = {path.name: path.read_text(errors="replace").splitlines() for path in paths}
            argvs = (list(record.get("argv") or ()) for _, record in read_audit_records(chains))
            copies[str(outcome.get("cluster"))] = {
                str(argv[2]): str(argv[1]) for argv in argvs if len(argv) == 3 and argv[0] == "copy"
            }
    return copies


# Read from the records of operations what they have left worse, and note what is mended or accepted.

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
