"""Choose a part of the files of long tests by their recorded durations, and run two files at once."""

from argparse import ArgumentTypeError
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Self

from tests.support.suite.turns import TURN_S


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


def choose_part(files: Iterable[str], durations_s: Mapping[str, float], part: Part) -> list[str]:
    """Give each file, the longest first, to the part that has least. Return the files of one part in that order."""
    times_s = {file: durations_s.get(file, TURN_S) for file in files}  # a new file has no duration yet
    parts: list[list[str]] = [[] for _ in range(part.of)]
    for file in sorted(times_s, key=lambda file: (-times_s[file], file)):
        min(parts, key=lambda taken: sum(times_s[each] for each in taken)).append(file)
    return parts[part.number - 1]


def run_two_at_once[T](files: Sequence[str], with_kubelets: Container[str], run_file: Callable[[str], T]) -> list[T]:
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
