"""Files of the state directory that are empty or cut. Their readers treat them as missing."""

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from activities.durable_files import link_file, replace_file
from quorate.common.advice import Advice, advise
from quorate.diagnosis.finding import Finding
from quorate.engine.record_layout import CLUSTER_FILE
from quorate.runbooks.row import Lock
from quorate.runbooks.table import get_lock
from worker.state.operation_record import list_record_names

DAMAGED_SUFFIX = ".damaged"
# The notes that Quorate cannot make again from the clusters and the stores.
LASTING_NOTES = (
    "removed-members.json",
    "setback-*.json",
    "accepted-damage-*.json",
    "store-*.json",
    "undelivered/*/*.json",
)
END_BYTES = 8


def find_damaged_files(state: Path, operations: Path) -> Iterator[Finding]:
    """Report damaged notes, and damaged records of operations on nodes. Later decisions depend on both."""
    for path in sorted(path for pattern in LASTING_NOTES for path in state.glob(pattern) if is_cut(path)):
        yield build_finding([path], advise_setting_aside([path]))
    for operation in sorted(each for each in list_record_names(operations) if changes_nodes(each)):
        directory = operations / operation
        if paths := [path for path in (*sorted(directory.glob("*.json")), directory / CLUSTER_FILE) if is_cut(path)]:
            comment = "repairs the record from the store; if no store has a whole copy"
            yield build_finding(
                paths, advise("operations show", operation, comment=comment, then=advise_setting_aside(paths))
            )


def changes_nodes(operation: str) -> bool:
    return get_lock(operation.rpartition("-")[0]) is Lock.NODES


def is_cut(path: Path) -> bool:
    """Look only at the end of the file, because every overview asks for hundreds."""
    with suppress(OSError), path.open("rb") as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - END_BYTES))
        end = file.read().rstrip()
        return not end.endswith(b"}") if path.suffix == ".json" else not end.strip(b"\0")
    return False


def build_finding(paths: list[Path], advice: Advice) -> Finding:
    message = f"{paths[0].parent} has a file that is empty or cut: {', '.join(each.name for each in paths)}"
    evidence = "a power cut or a fault of the disk leaves such a file; Quorate treats it as missing"
    return Finding("damaged-file", "WARN", message, evidence, advice)


def advise_setting_aside(paths: list[Path]) -> Advice:
    return Advice(" && ".join(shlex.join(("mv", str(each), f"{each}{DAMAGED_SUFFIX}")) for each in paths))


def repair_file(path: Path, content: bytes) -> None:
    """Replace a damaged file, and keep what it has under another name."""
    with suppress(FileExistsError):
        link_file(path, path.with_name(path.name + DAMAGED_SUFFIX))
    replace_file(path, content)
