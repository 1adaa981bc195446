"""Guard the state directory: who may use it, and its free space."""

import ctypes
import os
import pwd
import shutil
import stat
import sys
from fnmatch import fnmatch
from pathlib import Path

from activities.path_checks import path_exists
from quorate.common.advice import Advice
from quorate.common.errors import Denied

# Protect the state directory for one account and root.
# An account that can write there can start and cancel operations.

PRIVATE_MODE = 0o700
# Files that Quorate writes there. A directory with any other file keeps its mode: it may be /tmp.
OWN_FILES = (
    "operations",
    "uploads",
    "spool",
    "unsent",
    "undelivered",
    "regressions",
    "console",
    "signing.key",
    "*.db*",
    "*.json",
    "*.part",
    "daemon.*",
    "temporal*",
    ".*",
)
PR_SET_SECUREBITS, NO_SETUID_FIXUP = 28, 4  # prctl.h, securebits.h


def enter_state_directory(state: Path, config: Path) -> None:
    """Enter the state directory.

    Denied for other accounts, with the command that works. Files that root writes belong to the owner from here on.
    """
    try:
        status = state.stat()
    except FileNotFoundError:
        return
    except PermissionError as error:
        raise Denied(
            f"{state} is in a directory that belongs to another account", next=advise_other_account("root", config)
        ) from error
    if not stat.S_ISDIR(status.st_mode):
        return  # commands that need the directory report that themselves
    if os.geteuid() not in {0, status.st_uid}:
        owner = get_account_name(status.st_uid)
        permitted = "only root" if status.st_uid == 0 else f"only {owner} and root"
        raise Denied(
            f"{state} belongs to the account {owner}: {permitted} can use it",
            next=advise_other_account(owner, config),
        )
    if is_open_to_others(status) and is_own_directory(state):
        state.chmod(PRIVATE_MODE)
    elif is_open_to_others(status):
        os.umask(0o077)  # the directory does not protect its files, so each needs a private mode of its own
    if os.geteuid() == 0 and status.st_uid != 0:
        write_files_as(status)


def advise_other_account(name: str, config: Path) -> Advice:
    """Advise the typed command for another account: sudo has another PATH, and no QUORATE_CONFIG."""
    program, *words = sys.argv
    config_option = (
        () if {"-c", "--config"} & {word.partition("=")[0] for word in words} else ("--config", str(config))
    )
    return Advice("sudo", ("-u", name, str(Path(program).absolute()), *config_option, *words))


def is_open_to_others(status: os.stat_result) -> bool:
    return bool(status.st_mode & (stat.S_IRWXG | stat.S_IRWXO))


def is_own_directory(state: Path) -> bool:
    return all(any(fnmatch(each.name, pattern) for pattern in OWN_FILES) for each in state.iterdir())


def get_account_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"#{uid}"  # the form that sudo accepts


def write_files_as(owner: os.stat_result) -> None:
    """Write files as the owner, in this thread and those that it starts.

    Root still reads every file. Child processes run as root.
    """
    libc = ctypes.CDLL(None)
    # Otherwise the right to read every file would be lost.
    if libc.prctl(PR_SET_SECUREBITS, NO_SETUID_FIXUP, 0, 0, 0) == 0:
        libc.setfsgid(owner.st_gid)
        libc.setfsuid(owner.st_uid)
        libc.prctl(PR_SET_SECUREBITS, 0, 0, 0, 0)


# Check free space for the state directory: the audit trail and the embedded Temporal server's database.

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
