"""Check free space for the state directory: the audit trail and the embedded Temporal server's database."""

import shutil
from pathlib import Path

from activities.path_checks import path_exists
from quorate.advice import Advice

FULL_BYTES = 1 << 20
LOW_BYTES = 256 << 20  # enough for a month of operations and the server's own files


def get_free_bytes(state: Path) -> int:
    """Return the free space where the directory is, or will be."""
    existing = next(each for each in (state, *state.parents) if path_exists(each))
    return shutil.disk_usage(existing).free


def explain_full_disk(state: Path) -> str:
    """Say why no operation can start; empty if there is enough space."""
    if get_free_bytes(state) >= FULL_BYTES:
        return ""
    return f"the disk of {state} is full, so neither the audit trail nor the embedded Temporal server can write"


def advise_freeing_disk(state: Path) -> Advice:
    return Advice(f"df -h {state}", comment="free space; then the daemon continues by itself")
