"""Measure what a process and a directory use, from `/proc` and the file system."""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

SAMPLE_S = 0.1
MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class IdleUsage:
    """Files and threads are the fewest that were seen, because periodic checks come and go."""

    files: int
    threads: int
    memory_mib: float
    processor_percent: float  # of one core


def measure_idle_usage(pid: int, duration_s: float) -> IdleUsage:
    process, began = Path(f"/proc/{pid}"), time.monotonic()
    before_s, files, threads = read_processor_s(process), [], []
    while time.monotonic() - began < duration_s:
        files.append(len(os.listdir(process / "fd")))  # noqa: PTH208 - only the number is needed
        threads.append(len(os.listdir(process / "task")))  # noqa: PTH208
        time.sleep(SAMPLE_S)
    percent = 100 * (read_processor_s(process) - before_s) / (time.monotonic() - began)
    resident_bytes = int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return IdleUsage(min(files), min(threads), resident_bytes / MIB, percent)


def read_processor_s(process: Path) -> float:
    fields = (process / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure_size_mib(directory: Path, pattern: str = "**/*") -> float:
    """Return the space on disk of what matches the pattern."""
    blocks = 0
    for path in directory.glob(pattern):
        with suppress(FileNotFoundError):
            blocks += path.lstat().st_blocks
    return blocks * 512 / MIB
