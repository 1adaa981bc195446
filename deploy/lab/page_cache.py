"""Take the database of a running etcd out of the page cache, as memory pressure on its node does. It needs root.

The kernel ignores the advice to drop a file's pages while a process has them mapped, and etcd maps its database. So
the pages are first reclaimed from that mapping. No other file is affected.
"""

import ctypes
import os
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.node_access import get_container
from deploy.lab.supervised import get_supervisor

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node

DATABASE = "/member/snap/db"
PIDFD_OPEN, PROCESS_MADVISE, MADV_PAGEOUT = 434, 440, 21  # the same on all architectures, since Linux 5.10
CALL_BYTES = 1 << 30  # one call takes less than 2 GiB
TRIES = 5
LEFT_SHARE, LEFT_BYTES = 0.02, 1 << 20  # a member that takes writes reads some pages again at once


def evict_member_database(lab: Lab, node: Node) -> float:
    """Evict the database of a lab's member, and return the share of it that is still cached."""
    path = f"{get_supervisor(lab.spec).data_dir}{DATABASE}"
    for (pid,) in get_container(lab, node).top(ps_args="-o pid")["Processes"]:
        with suppress(FileNotFoundError, ProcessLookupError):  # a process that has just ended
            if find_mapping(int(pid), path):
                return evict_database(int(pid), path)
    raise LabError(f"no process of {node.name} has {path} open: start its etcd first")


def evict_database(pid: int, path: str = DATABASE) -> float:
    """Evict the mapped file whose path ends so, and return the share of it that is still cached."""
    if not (mapping := find_mapping(pid, path)):
        raise LabError(f"process {pid} has no database of etcd open")
    start, file = mapping
    for _ in range(TRIES):
        with file.open("rb") as database:
            size_bytes = os.fstat(database.fileno()).st_size
            os.fsync(database.fileno())
            reclaim_pages(pid, start, size_bytes)
            os.posix_fadvise(database.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if (cached_bytes := measure_cached_bytes(file)) <= max(LEFT_BYTES, size_bytes * LEFT_SHARE):
            return cached_bytes / size_bytes
    raise LabError(f"{cached_bytes} of the {size_bytes} bytes of {file} stay in the page cache; is it on a tmpfs?")


def find_mapping(pid: int, path: str) -> tuple[int, Path] | None:
    """Return the address of the mapped file, and its path as this machine sees it."""
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        if line.endswith(path):
            return int(line.partition("-")[0], 16), Path(f"/proc/{pid}/root{line.split(maxsplit=5)[5]}")
    return None


def reclaim_pages(pid: int, start: int, size_bytes: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if (process := libc.syscall(PIDFD_OPEN, pid, 0)) < 0:  # the Python of conda-forge lacks os.pidfd_open
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    try:
        for offset in range(0, size_bytes, CALL_BYTES):
            span = (ctypes.c_size_t * 2)(start + offset, min(CALL_BYTES, size_bytes - offset))
            if libc.syscall(PROCESS_MADVISE, process, span, ctypes.c_size_t(1), MADV_PAGEOUT, 0) < 0:
                reason = os.strerror(ctypes.get_errno())
                raise LabError(f"cannot reclaim pages of process {pid}: {reason}; it needs root and Linux 5.10")
    finally:
        os.close(process)


def measure_cached_bytes(file: Path) -> int:
    argv = ["fincore", "--bytes", "--noheadings", "--output", "RES", str(file)]
    try:
        return int(subprocess.run(argv, check=True, capture_output=True).stdout)
    except FileNotFoundError as error:
        raise LabError("the lab needs `fincore` to look at the page cache: install util-linux-extra") from error
