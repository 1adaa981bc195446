"""Read the state of the daemon of a state directory: its lock and its status file.

This module is separate from the daemon, so that commands need not load the daemon's libraries.
"""

import fcntl
import json
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from quorate.errors import Busy
from worker.inventory_file import Settings
from worker.runtime import temporal_server

PF_EXITING = 0x4  # linux/sched.h


@contextmanager
def lock_state_directory(settings: Settings) -> Iterator[None]:
    """Lock the state directory.

    The kernel releases the lock when the process ends in any way; children do not inherit it.
    """
    with (settings.state / "daemon.lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            first = describe_daemon(settings)
            raise Busy(
                f"a daemon already runs for {settings.state}: {first}",
                next=f"quorate --config {settings.path} down",
            ) from None
        record = {
            "pid": os.getpid(),
            "started": datetime.now(UTC).isoformat(timespec="seconds"),
            "config": str(settings.path),
            "ready": False,
        }
        temporal_server.replace_file(settings.state / "daemon.json", json.dumps(record))
        try:
            yield
        finally:
            (settings.state / "daemon.json").unlink(missing_ok=True)


def describe_daemon(settings: Settings) -> str:
    """Describe the daemon of this state directory in words."""
    record = read_status_file(settings.state / "daemon.json")
    if not record:
        return "it is starting"
    return f"pid {record.get('pid')}, since {record.get('started')}, with {record.get('config')}"


def is_daemon_ready(settings: Settings) -> bool:
    """Whether the daemon that holds the lock polls for work and is not ending."""
    record = read_status_file(settings.state / "daemon.json")
    return bool(record.get("ready")) and is_daemon_running(settings) and not is_process_ending(record.get("pid"))


def is_standby(settings: Settings) -> bool:
    """Whether another daemon of this inventory is the active one."""
    return bool(read_status_file(settings.state / "daemon.json").get("standby"))


def is_process_ending(pid: object) -> bool:
    """Whether this process is gone or being killed; its lock remains until the kernel has removed it."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    except OSError:
        return True
    pending = int(status["SigPnd"], 16) | int(status["ShdPnd"], 16)
    return state[0] in "ZX" or bool(int(state[6]) & PF_EXITING) or bool(pending >> (signal.SIGKILL - 1) & 1)


def is_daemon_running(settings: Settings) -> bool:
    try:
        with (settings.state / "daemon.lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False


def read_status_file(path: Path) -> dict[str, object]:
    try:
        record = json.loads(path.read_text())
    except (OSError, ValueError):
        return {}
    return record if isinstance(record, dict) else {}


def write_ready(settings: Settings) -> None:
    write_status(settings, ready=True)


def write_status(settings: Settings, **more: object) -> None:
    record = {**read_status_file(settings.state / "daemon.json"), **more}
    temporal_server.replace_file(settings.state / "daemon.json", json.dumps(record))
