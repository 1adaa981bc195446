"""Choose files of long tests by their recorded durations, as a part of all or as a turn, and run two at once.

A file is never divided, because its tests share a lab.
"""

import json
import math
import threading
from argparse import ArgumentTypeError
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Self, TypeVar

from tests.support.repository import ROOT
from tests.support.suite.phases import PhaseRun

DURATIONS = ROOT / "tests/long_durations.json"
TURN_S = 15 * 60
RECORDING = threading.Lock()
T = TypeVar("T")


@dataclass(frozen=True)
class Part:
    number: int = 1
    of: int = 1

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read `2/8`."""
        number, _, of = text.partition("/")
        if not (number.isdecimal() and of.isdecimal() and 1 <= int(number) <= int(of)):
            raise ArgumentTypeError(f"{text!r} is no part: write 2/8 for the second of eight parts")
        return cls(int(number), int(of))


def choose_part(files: Iterable[str], durations_s: Mapping[str, int], part: Part) -> list[str]:
    """Give each file, the longest first, to the part that has least. Return the files of one part in that order."""
    times_s = {file: durations_s.get(file, TURN_S) for file in files}  # a new file has no duration yet
    parts: list[list[str]] = [[] for _ in range(part.of)]
    for file in sorted(times_s, key=lambda file: (-times_s[file], file)):
        min(parts, key=lambda taken: sum(times_s[each] for each in taken)).append(file)
    return parts[part.number - 1]


def run_two_at_once(files: Sequence[str], with_kubelets: Container[str], run_file: Callable[[str], T]) -> list[T]:
    """Run the files in their order, two at once. Two labs with kubelets would overload two cores."""
    heavy = deque(file for file in files if file in with_kubelets)
    light = deque(file for file in files if file not in with_kubelets)

    def run_queues(*queues: deque[str]) -> list[T]:
        runs = []
        for queue in queues:
            while file := take_next_file(queue):
                runs.append(run_file(file))
        return runs

    with ThreadPoolExecutor(2) as pool:
        lanes = pool.submit(run_queues, heavy, light), pool.submit(run_queues, light)
        try:
            return [run for lane in lanes for run in lane.result()]
        finally:  # after Ctrl-C, no further file starts
            heavy.clear()
            light.clear()


def take_next_file(queue: deque[str]) -> str | None:
    try:
        return queue.popleft()
    except IndexError:
        return None


def divide_into_turns(durations_s: Mapping[str, int]) -> list[list[str]]:
    """Put each file, in the order of their names, into the first turn that has room for it."""
    turns: list[list[str]] = []
    for file in sorted(durations_s):
        roomy = [turn for turn in turns if sum(durations_s[each] for each in (*turn, file)) <= TURN_S]
        if roomy:
            roomy[0].append(file)
        else:
            turns.append([file])
    return turns


def choose_turn(durations_s: Mapping[str, int], commits: int) -> dict[str, int]:
    """Return the files of this commit's turn, with their durations."""
    turns = divide_into_turns(durations_s)
    return {file: durations_s[file] for file in turns[commits % len(turns)]}


def select_files_in_time(turn: Mapping[str, int], get_time_left_s: Callable[[], float]) -> Iterator[str]:
    """Yield the files that would end in time. The time that is left is read anew before each file."""
    return (file for file, duration_s in turn.items() if duration_s <= get_time_left_s())


def read_durations_s(path: Path = DURATIONS) -> dict[str, int]:
    return json.loads(path.read_text())


def record_duration(run: PhaseRun, path: Path = DURATIONS) -> None:
    """Record the run of one file, if all its tests have passed at once."""
    if run.passed and not any(each.failed or each.skipped for each in run.results):
        with RECORDING:
            durations_s = read_durations_s(path) | {run.name: math.ceil(run.time_s)}
            path.write_text(json.dumps(durations_s, indent=2, sort_keys=True) + "\n")
