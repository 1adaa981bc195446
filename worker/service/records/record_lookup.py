"""Records of operations: in the state directory, else in the stores of the clusters."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from activities.path_checks import is_directory
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, QuorateError
from quorate.common.input_files import join_chunks
from quorate.common.operation_ids import parse_operation_time
from quorate.engine.record_files import OPERATION_BYTES_MAX, list_record_files
from quorate.engine.record_layout import CLUSTER_FILE, get_record_directory
from quorate.inventory.fields import format_setting_duration
from quorate.runbooks.table import get_operation_abilities
from worker.runtime.own_outcome import seal_outcome
from worker.service.answer import Answer
from worker.state.damaged_files import is_cut, repair_file
from worker.state.operation_record import OperationRecord, read_plan
lazy from quorate.monitoring.record_retention import is_routine_before
lazy from worker.inventory_file import Settings
lazy from worker.runtime.store_wiring import StoreWiring
lazy from worker.runtime.wiring import Wiring

LATEST_OPERATION = "latest"


def read_local_record(root: Path, operation: str) -> OperationRecord | None:
    """Read a record; None if there is none, or if the name leads out of the directory."""
    directory = root / operation
    if "/" in operation or operation in {"", ".", ".."} or not is_directory(directory):
        return None
    paths = [*directory.glob("*.json"), *directory.glob("audit/*.jsonl")]
    files = {str(path.relative_to(directory)): path.read_text(errors="replace") for path in sorted(paths)}
    return OperationRecord(operation, str(directory), files)


def find_record(wiring: StoreWiring, operation: str) -> OperationRecord:
    """Find a record here, else in the first store that has it.

    BadInput if there is none. `latest` is the last that ended.
    """
    if operation == LATEST_OPERATION:
        operation = find_last_ended(wiring.settings.operations)
    if record := read_local_record(wiring.settings.operations, operation):
        return repair_record(wiring, record)
    stored_record, failures = find_stored_record(wiring, operation)
    if stored_record:
        return stored_record
    remark = f" (not asked: {'; '.join(failures)})" if failures else ""
    message = f"there is no record of operation {operation}{remark}{explain_expiry(wiring.settings, operation)}"
    raise BadInput(message, next=advise("operations ls"))


def compute_plan_digest(record: OperationRecord) -> str | None:
    """Compute the digest of the approved plan again from its record."""
    plan = read_plan(record)
    return plan.chosen.digest() if plan else None


def explain_expiry(settings: Settings, operation: str) -> str:
    """Return a remark if the retention would have removed the record of this operation."""
    records = settings.inventory.records
    if not records or not is_routine_before(operation, time.time() - records.keep_routine):
        return ""
    return f"; records of routine runs are removed after {format_setting_duration(records.keep_routine)}"


def find_stored_record(wiring: StoreWiring, operation: str) -> tuple[OperationRecord | None, list[str]]:
    """Return the record from the first store that has it, and which stores could not be asked and why."""
    failures = list[str]()
    for cluster in wiring.settings.inventory.clusters:
        try:
            if record := read_stored_record(wiring, cluster, operation):
                return record, failures
        except QuorateError as error:
            failures.append(f"{cluster}: {error}")
    return None, failures


def add_stored_files(wiring: StoreWiring, record: OperationRecord) -> OperationRecord:
    """Add the files that only the store has, such as the audit chains of other daemons, or that are damaged here."""
    stored_record, _ = find_stored_record(wiring, record.operation)
    record = read_local_record(wiring.settings.operations, record.operation) or record  # it may have ended meanwhile
    stored_files = stored_record.files if stored_record else {}
    copies = {name: stored_files[name] for name in record.damaged_names if name in stored_files}
    return replace(record, files=stored_files | record.files | copies)


def repair_record(wiring: StoreWiring, local: OperationRecord) -> OperationRecord:
    """Take the store's copy of each damaged file. It replaces that file, unless the state directory is read-only."""
    record, directory = add_stored_files(wiring, local) if local.damaged_names else local, Path(local.location)
    copies = {name: record.files[name] for name in local.damaged_names if name not in record.damaged_names}
    if is_cut(directory / CLUSTER_FILE) and (plan := read_plan(record)):
        copies[CLUSTER_FILE] = plan.chosen.cluster
    with suppress(OSError):
        for name, text in copies.items():
            repair_file(directory / name, text.encode())
    return record


def describe_damage(record: OperationRecord) -> str:
    """Describe the files for which `find_record` has found no whole copy; "" if there are none."""
    names = ", ".join(record.damaged_names)
    return names and f"the record of {record.operation} has damaged files, and no store gave a whole copy: {names}"


def find_last_ended(root: Path, is_wanted: Callable[[dict[str, Any]], bool] = lambda _: True) -> str:
    """Return the newest closed operation whose outcome is wanted, else the newest of all.

    A drill counts as newer than its own operations, and than the routine runs that began while it ran.
    """
    names = [path.name for path in root.iterdir() if is_directory(path)] if is_directory(root) else []
    if not names:
        raise BadInput("no operation is on record here", next=advise("operations ls"))
    newest_first = sorted(names, key=lambda name: name.rpartition("-")[2], reverse=True)
    drill = next((name for name in newest_first if get_operation_abilities(name).runs_scenario), None)
    drill_outcome = (drill and read_last_outcome(root / drill)) or {}
    ended_names = (
        name
        for name in newest_first
        if not (drill and is_hidden_by_drill(name, drill=drill, outcome=drill_outcome))
        and (outcome := read_last_outcome(root / name)) is not None
        and is_wanted(outcome)
    )
    return next(ended_names, newest_first[0])


def is_hidden_by_drill(operation: str, *, drill: str, outcome: dict[str, Any]) -> bool:
    """Tell whether the drill has carried out the operation, or it is a routine run that began meanwhile."""
    duration_s = outcome.get("duration_s")
    with suppress(ValueError):  # a name without a ULID
        if duration_s and is_routine_before(operation, parse_operation_time(drill) + duration_s):
            return parse_operation_time(operation) >= parse_operation_time(drill)
    return operation in outcome.get("operations", ())


def read_last_outcome(directory: Path) -> dict[str, Any] | None:
    """Read the last outcome: an adopted operation has several. Empty if it cannot be read."""
    paths = sorted(directory.glob("outcome*.json"))
    try:
        return dict(json.loads(paths[-1].read_text())) if paths else None
    except OSError, ValueError, TypeError:
        return {}


def read_stored_record(wiring: StoreWiring, cluster: str, operation: str) -> OperationRecord | None:
    settings = wiring.settings.get_store(cluster)
    store, prefix = wiring.joined_stores.at(settings), f"{get_record_directory(cluster, operation)}/"
    files = {
        name: join_chunks(store.get(prefix + name), OPERATION_BYTES_MAX, prefix + name, Corrupt).decode(
            errors="replace"
        )
        for name in (list_record_files(store, prefix) if "/" not in operation else ())
    }
    return OperationRecord(operation, f"{settings.url}/{prefix}", files) if files else None


@contextmanager
def record_outcome(wiring: Wiring, operation: str, success: str, fields: Answer | dict[str, Any]) -> Iterator[None]:
    """Record the outcome of work that this process does itself, and seal its audit trail, also after a failure.

    The record has the fields as they are at the end of the work.
    """
    recorded: dict[str, Any] = {}
    with seal_outcome(wiring.settings.operations, wiring.journals, operation, success, recorded):
        try:
            yield
        finally:
            recorded |= fields.to_json() if isinstance(fields, Answer) else fields
            recorded.pop("error", None)  # only the record of a failure has one
