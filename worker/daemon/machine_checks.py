"""Check what every operation needs of the daemon's machine: descriptors, and a state directory that takes writes."""

import errno
import os
import resource
from pathlib import Path

from quorate.monitoring.obstacles import BackupObstacle
from worker.state import state_disk

NEEDED_DESCRIPTORS = 32  # for the connections of one backup to its members, nodes and store
PROBE_FILE = "probe.part"  # relative to the state directory


def find_machine_obstacle(state: Path) -> BackupObstacle | None:
    return find_descriptor_obstacle() or find_disk_obstacle(state)


def find_descriptor_obstacle() -> BackupObstacle | None:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        used = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - only the number is needed
    except OSError as error:
        used = limit if error.errno in {errno.EMFILE, errno.ENFILE} else 0
    if limit - used >= NEEDED_DESCRIPTORS:
        return None
    return BackupObstacle(
        "open-files",
        f"the daemon has {used} open files, and its limit is {limit}",
        "quorate down  # raise the limit (ulimit -n, or LimitNOFILE of the unit), then: quorate up --detach",
        restart_helps=True,
    )


def find_disk_obstacle(state: Path) -> BackupObstacle | None:
    """Try a write, because free space says nothing of inodes, quotas or a file system that has become read-only."""
    try:
        if not (message := state_disk.explain_full_disk(state)):
            (state / PROBE_FILE).write_bytes(b"x")
            (state / PROBE_FILE).unlink()
            return None
    except OSError as error:
        message = f"the state directory {state} cannot be written: {error.strerror}"
    return BackupObstacle("state-disk", message, state_disk.format_disk_remedy(state))
