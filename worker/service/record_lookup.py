"""Records of operations: in the state directory, else in the stores of the clusters."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.errors import BadInput, Failed, QuorateError
from worker.state.operation_record import OperationRecord

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.wiring import Wiring

LATEST_OPERATION = "latest"


def read_local_record(root: Path, operation: str) -> OperationRecord | None:
    """Read a record; None if there is none, or if the name leads out of the directory."""
    home = root / operation
    if "/" in operation or operation in {"", ".", ".."} or not home.is_dir():
        return None
    paths = [*home.glob("*.json"), *home.glob("audit/*.jsonl")]
    files = {str(path.relative_to(home)): path.read_text(errors="replace") for path in sorted(paths)}
    return OperationRecord(operation, str(home), files)


def find_record(wiring: "Wiring", operation: str) -> OperationRecord:
    """Find a record here, else in the first store that has it.

    BadInput if there is none. `latest` is the last that ended.
    """
    if operation == LATEST_OPERATION:
        operation = find_last_ended(wiring.settings.operations)
    if found := read_local_record(wiring.settings.operations, operation):
        return found
    stored, silent = find_stored_record(wiring, operation)
    if stored:
        return stored
    asked = f" (not asked: {'; '.join(silent)})" if silent else ""
    message = f"there is no record of operation {operation}{asked}{explain_expiry(wiring.settings, operation)}"
    raise BadInput(message, next="quorate operations ls")


def explain_expiry(settings: "Settings", operation: str) -> str:
    """Return a remark if the retention would have removed the record of this operation."""
    from quorate.inventory.fields import format_setting_duration
    from quorate.monitoring.record_retention import is_routine_before

    records = settings.inventory.records
    if not records or not is_routine_before(operation, time.time() - records.keep_routine):
        return ""
    return f"; records of routine runs are removed after {format_setting_duration(records.keep_routine)}"


def find_stored_record(wiring: "Wiring", operation: str) -> tuple[OperationRecord | None, list[str]]:
    """Return the record from the first store that has it, and which stores could not be asked and why."""
    silent = list[str]()
    for cluster in wiring.settings.inventory.clusters:
        try:
            if stored := read_stored_record(wiring, cluster, operation):
                return stored, silent
        except QuorateError as error:
            silent.append(f"{cluster}: {error}")
    return None, silent


def add_stored_chains(wiring: "Wiring", record: OperationRecord) -> OperationRecord:
    """Add the audit chains that other daemons have handed in to the store."""
    stored, _ = find_stored_record(wiring, record.operation)
    chains = {name: text for name, text in stored.files.items() if name.startswith("audit/")} if stored else {}
    return replace(record, files={**chains, **record.files})


def find_last_ended(root: Path, fits: Callable[[dict[str, Any]], bool] = lambda _: True) -> str:
    """Return the newest closed operation whose outcome fits, else the newest of all."""
    names = [path.name for path in root.iterdir() if path.is_dir()] if root.is_dir() else []
    if not names:
        raise BadInput("no operation is on record here", next="quorate operations ls")
    newest_first = sorted(names, key=lambda name: name.rpartition("-")[2], reverse=True)
    ended = (
        name for name in newest_first if (outcome := read_last_outcome(root / name)) is not None and fits(outcome)
    )
    return next(ended, newest_first[0])


def read_last_outcome(home: Path) -> dict[str, Any] | None:
    """Read the last outcome: an adopted operation has several. Empty if it cannot be read."""
    paths = sorted(home.glob("outcome*.json"))
    try:
        return dict(json.loads(paths[-1].read_text())) if paths else None
    except (OSError, ValueError, TypeError):
        return {}


def read_stored_record(wiring: "Wiring", cluster: str, operation: str) -> OperationRecord | None:
    from quorate.engine.operation_records import get_record_directory

    settings = wiring.settings.store(cluster)
    store, prefix = wiring.stores.at(settings), f"{get_record_directory(cluster, operation)}/"
    keys = [each.key for each in store.ls(prefix)] if "/" not in operation else []
    files = {key.removeprefix(prefix): b"".join(store.get(key)).decode(errors="replace") for key in keys}
    return OperationRecord(operation, f"{settings.url}/{prefix}", files) if files else None


@contextmanager
def record_outcome(wiring: "Wiring", operation: str, success: str, fields: dict[str, Any]) -> Iterator[None]:
    """Record the outcome of work that this process does itself, and seal its audit trail, also after a failure."""
    outcome, trouble = "failed", dict[str, Any]()
    try:
        yield
        outcome = success
    except QuorateError as error:
        trouble = {"error": {"kind": error.kind, "message": str(error)}}
        raise
    except KeyboardInterrupt:
        trouble = {"error": {"kind": Failed.kind, "message": "it was interrupted"}}
        raise
    finally:
        home = wiring.settings.operations / operation
        if home.exists():
            part = home / "outcome.part"
            part.write_text(json.dumps({**fields, **trouble, "operation": operation, "outcome": outcome}))
            part.rename(home / "outcome.json")
            wiring.journals.at(operation).seal()
