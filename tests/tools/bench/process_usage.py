"""Read the resource use of processes from the kernel's own counts."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class ProcessUsage:
    processor_s: float
    threads: int
    resident_mib: float
    peak_mib: float  # since the start
    open_files: int


def read_usage(*pids: int) -> ProcessUsage:
    """Add up these processes. The processor time includes their children that have ended."""
    stats = [read_stat_fields(pid) for pid in pids]
    status = [line.split() for pid in pids for line in Path(f"/proc/{pid}/status").read_text().splitlines()]
    return ProcessUsage(
        processor_s=sum(int(ticks) for each in stats for ticks in each[11:15]) / os.sysconf("SC_CLK_TCK"),
        threads=count_threads(*pids),
        resident_mib=sum(int(words[1]) for words in status if words[0] == "VmRSS:") / 1024,
        peak_mib=sum(int(words[1]) for words in status if words[0] == "VmHWM:") / 1024,
        open_files=sum(1 for pid in pids for _ in Path(f"/proc/{pid}/fd").iterdir()),
    )


def count_threads(*pids: int) -> int:
    threads = 0
    for pid in pids:
        with suppress(OSError):  # it has ended meanwhile
            threads += int(read_stat_fields(pid)[17])
    return threads


def list_descendants(pid: int) -> list[int]:
    children = []
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended meanwhile
            if int(read_stat_fields(int(folder.name))[1]) == pid:
                children.append(int(folder.name))
    return [each for child in children for each in (child, *list_descendants(child))]


def read_stat_fields(pid: int) -> list[str]:
    """Read the fields of `/proc/PID/stat` that follow the name of the program."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
