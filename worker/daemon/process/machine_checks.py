"""Check what every operation needs of the daemon's machine: descriptors, and a state directory that takes writes."""

import errno
import os
import resource
from pathlib import Path

from quorate.advice import advise
from quorate.monitoring.obstacles import BackupObstacle
from worker.state import state_disk

NEEDED_DESCRIPTORS = 32  # for the connections of one backup to its members, nodes and store
PROBE_FILE = "probe.part"  # relative to the state directory


def raise_descriptor_limit(needed: int) -> None:
    """Raise the soft limit of open files to twice what members and console need, as far as the hard limit allows."""
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 2 * needed > soft_limit:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(2 * needed, hard_limit), hard_limit))


def find_machine_obstacle(state: Path) -> BackupObstacle | None:
    return find_descriptor_obstacle() or find_disk_obstacle(state)


def find_descriptor_obstacle() -> BackupObstacle | None:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        open_count = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - only the number is needed
    except OSError as error:
        open_count = limit if error.errno in {errno.EMFILE, errno.ENFILE} else 0
    if limit - open_count >= NEEDED_DESCRIPTORS:
        return None
    advice = advise(
        "down", comment="raise the limit (ulimit -n, or LimitNOFILE of the unit), then", then=advise("up", "--detach")
    )
    return BackupObstacle(
        "open-files",
        f"the daemon has {open_count} open files, and its limit is {limit}",
        advice,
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
    return BackupObstacle("state-disk", message, state_disk.advise_freeing_disk(state))
