"""The file in which the daemon tells commands why it cannot take a backup.

The daemon keeps it open and overwrites it in place, which works with a full disk and without a free descriptor.
"""

import json
import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

from quorate.monitoring.notification_messages import BackupObstacle, decode_obstacle, encode_obstacle
from worker.inventory_file import Settings
from worker.runtime import daemon_status
from worker.state.state_files import read_json_object

HEALTH_FILE = "daemon.health"  # relative to the state directory
SIZE_BYTES = 16384
STUCK_S = 60.0


def build_stuck_obstacle(stuck_s: float) -> BackupObstacle:
    message = f"the daemon has been stuck for {stuck_s:.0f} s"
    return BackupObstacle("stuck", message, daemon_status.RESTART_ADVICE, restart_helps=True)


@contextmanager
def open_health_file(settings: Settings) -> Iterator[Callable[[Iterable[BackupObstacle]], None]]:
    """Open the file, and yield a function that writes the present obstacles, as many as fit."""
    path = settings.state / HEALTH_FILE
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)

    def write_obstacles(obstacles: Iterable[BackupObstacle]) -> None:
        rows = [encode_obstacle(each) for each in obstacles]
        while len(text := json.dumps({"pid": os.getpid(), "at": time.monotonic(), "obstacles": rows})) > SIZE_BYTES:
            rows.pop()
        with suppress(OSError):  # commands notice the age of the last write
            os.pwrite(descriptor, text.ljust(SIZE_BYTES).encode(), 0)

    try:
        yield write_obstacles
    finally:
        os.close(descriptor)
        with suppress(OSError):
            path.unlink()


def read_daemon_obstacles(settings: Settings) -> tuple[BackupObstacle, ...]:
    """Return what the daemon of this state directory reports; nothing if none runs."""
    health = read_json_object(settings.state / HEALTH_FILE)
    pid = daemon_status.read_daemon_record(settings).get("pid")
    match health:
        case {"at": float(at), "obstacles": list(rows)} if health.get("pid") == pid:
            if not daemon_status.is_daemon_running(settings):
                return ()
            if (stuck_s := time.monotonic() - at) > STUCK_S:
                return (build_stuck_obstacle(stuck_s),)
            return tuple(decode_obstacle(row) for row in rows)
    return ()
