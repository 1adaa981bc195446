"""Read the record of one operation, and list the operations that are recorded."""

import json
import os
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from activities.path_checks import is_directory, path_exists
from quorate.common.operation_ids import TIME_LETTERS, parse_operation_time
from quorate.engine.record_layout import CLUSTER_FILE, OUTCOME_KEY
lazy from quorate.engine.operation_records import get_type_adapter
lazy from quorate.engine.plan import Plan


@dataclass(frozen=True, slots=True)
class OperationRecord:
    """The record of one operation; `where` names the directory or store of its files."""

    operation: str
    location: str
    files: dict[str, str]

    @property
    def plan(self) -> dict[str, Any] | None:
        return self.parse_json_file("plan.json")

    @property
    def outcome_names(self) -> list[str]:
        return [name for name in self.files if OUTCOME_KEY.search(f"/{name}")]

    @property
    def outcome(self) -> dict[str, Any] | None:
        """The last outcome: an adopted operation has several."""
        names = self.outcome_names
        return self.parse_json_file(max(names, key=parse_turn)) if names else None

    @property
    def damaged_names(self) -> list[str]:
        """The files that are empty or cut, as a power cut leaves them if their writer has not synced them."""
        return [name for name in self.files if name.endswith(".json") and self.parse_json_file(name) is None]

    @property
    def chains(self) -> dict[str, list[str]]:
        """The audit chains: lines by file name."""
        return {
            name.removeprefix("audit/"): text.splitlines()
            for name, text in self.files.items()
            if name.startswith("audit/")
        }

    def parse_json_file(self, name: str) -> dict[str, Any] | None:
        try:
            data = json.loads(self.files[name])
        except KeyError, ValueError:
            return None
        return data if isinstance(data, dict) else None


def read_plan(record: OperationRecord) -> Plan | None:
    """Read the plan; None if there is none that this version can read."""
    try:
        return get_type_adapter(Plan).validate_python(record.plan) if record.plan else None
    except ValidationError:
        return None


def parse_turn(name: str) -> int:
    """Return the turn in the name of an outcome's file: 0 for `outcome.json`, 2 for `outcome-2.json`."""
    return int(name.removesuffix(".json").partition("-")[2] or 0)


def read_operation_cluster(directory: Path) -> str:
    """Return the cluster of the operation; "" until its first file is recorded."""
    file = directory / CLUSTER_FILE
    return file.read_text() if path_exists(file) else ""


def parse_start_time(operation: str) -> float:
    """Parse the start time from the operation's id; 0 if it contains no ULID."""
    try:
        return parse_operation_time(operation) if len(operation.rpartition("-")[2]) >= TIME_LETTERS else 0.0
    except ValueError:
        return 0.0


# List the operations that are recorded in the state directory, without reading their records.

SETTLED_S = 2.0  # a second change within the resolution of the file system leaves the directory's time as it is


def list_record_names(root: Path) -> list[str]:
    """Return the ids in no particular order."""
    try:
        with os.scandir(root) as entries:
            return [each.name for each in entries if each.is_dir()]
    except FileNotFoundError, NotADirectoryError:
        return []


@dataclass(slots=True)
class RecordNames:
    """The ids that begin with one of `prefixes`, for callers that ask often. Only a changed directory is listed."""

    root: Path
    prefixes: tuple[str, ...] = ("",)
    cache: tuple[float | None, frozenset[str]] = (None, frozenset())  # with the directory's time, once that is safe

    def read(self) -> frozenset[str]:
        modified_at = self.root.stat().st_mtime if is_directory(self.root) else 0.0
        listed_at, names = self.cache
        if modified_at != listed_at:
            is_settled = abs(time.time() - modified_at) > SETTLED_S
            names = frozenset(name for name in list_record_names(self.root) if name.startswith(self.prefixes))
            self.cache = modified_at if is_settled else None, names
        return names
