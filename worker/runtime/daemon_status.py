"""Read the state of the daemon of a state directory: its lock and its status file.

This module is separate from the daemon, so that commands need not load the daemon's libraries.
"""

import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from quorate.advice import advise
from quorate.errors import Busy
from worker.inventory_file import HasState, Settings
from worker.state.state_files import read_json_object, write_json_file

STATUS_FILE, LOCK_FILE, LOG_FILE = "daemon.json", "daemon.lock", "daemon.log"  # relative to the state directory
RESTART_ADVICE = advise("down", comment="then", then=advise("up", "--detach"))
PF_EXITING = 0x4  # linux/sched.h


@dataclass(frozen=True, slots=True)
class DaemonState:
    """The daemon after a request to start or stop it."""

    summary: str  # completes "the daemon …", such as "is up"
    pid: int | None
    state_dir: Path
    log: Path


def read_daemon_state(settings: Settings, summary: str) -> DaemonState:
    pid = read_daemon_record(settings).get("pid")
    return DaemonState(summary, pid if isinstance(pid, int) else None, settings.state, get_log_path(settings))


def get_log_path(settings: HasState) -> Path:
    return settings.state / LOG_FILE


@contextmanager
def lock_state_directory(settings: Settings) -> Iterator[None]:
    """Lock the state directory.

    The kernel releases the lock when the process ends in any way; children do not inherit it.
    """
    with (settings.state / LOCK_FILE).open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise Busy(
                f"a daemon already runs for {settings.state}: {describe_daemon(settings)}",
                next=settings.advise("down"),
            ) from None
        record = {
            "pid": os.getpid(),
            "started": datetime.now(UTC).isoformat(timespec="seconds"),
            "config": str(settings.path),
            "ready": False,
        }
        write_json_file(settings.state / STATUS_FILE, record)
        try:
            yield
        finally:
            (settings.state / STATUS_FILE).unlink(missing_ok=True)


def describe_daemon(settings: Settings) -> str:
    """Describe the daemon of this state directory in words."""
    record = read_daemon_record(settings)
    if not record:
        return "it is starting"
    return f"pid {record.get('pid')}, since {record.get('started')}, with {record.get('config')}"


def describe_missing_console(settings: HasState) -> str:
    """Say why the daemon does not serve the console that its inventory has; "" if it serves it or has none."""
    error = read_daemon_record(settings).get("console_error") if is_daemon_running(settings) else ""
    return f"the daemon does not serve the console: {error}" if error else ""


def is_daemon_ready(settings: HasState) -> bool:
    """Whether the daemon that holds the lock polls for work and is not ending."""
    record = read_daemon_record(settings)
    return bool(record.get("ready")) and is_daemon_running(settings) and not is_process_ending(record.get("pid"))


def is_standby(settings: HasState) -> bool:
    """Whether another daemon of this inventory is the active one."""
    return bool(read_daemon_record(settings).get("standby"))


def is_process_ending(pid: object) -> bool:
    """Whether this process is gone or being killed; its lock remains until the kernel has removed it."""
    try:
        stat_fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    except OSError:
        return True
    pending_signals = int(status["SigPnd"], 16) | int(status["ShdPnd"], 16)
    return (
        stat_fields[0] in "ZX"
        or bool(int(stat_fields[6]) & PF_EXITING)
        or bool(pending_signals >> (signal.SIGKILL - 1) & 1)
    )


def is_daemon_running(settings: HasState) -> bool:
    try:
        with (settings.state / LOCK_FILE).open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False


def read_daemon_record(settings: HasState) -> dict[str, object]:
    """Read what the daemon has published about itself, such as `pid` and `ready`."""
    return read_json_object(settings.state / STATUS_FILE)


def write_ready(settings: Settings) -> None:
    temporal = settings.inventory.temporal
    write_status(settings, ready=True, embedded_namespace="" if temporal.address else temporal.namespace)


def write_status(settings: Settings, **fields: object) -> None:
    record = {**read_daemon_record(settings), **fields}
    write_json_file(settings.state / STATUS_FILE, record)
