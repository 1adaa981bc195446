"""Choose files of long tests by their recorded durations: a part of all, or those whose turn it is.

A file is never divided, because its tests share a lab.
"""

import json
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from tests.support.repository import ROOT
from tests.support.suite.result_log import Result
from tests.support.suite.summary import sum_file_times_s

DURATIONS = ROOT / "tests/long_durations.json"
TURN_S = 15 * 60
UNRECORDED_TEST_S = 45  # a guess, for a test in a file without a recorded duration


@dataclass(frozen=True)
class Part:
    number: int = 1
    of: int = 1

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read `2/8`."""
        number, _, of = text.partition("/")
        if not (number.isdecimal() and of.isdecimal() and 1 <= int(number) <= int(of)):
            raise ValueError(text)
        return cls(int(number), int(of))


def choose_part(test_counts: Mapping[str, int], durations_s: Mapping[str, int], part: Part) -> list[str]:
    """Give each file, the longest first, to the part that has least. Return the files of one part in that order."""
    times_s = {file: durations_s.get(file, count * UNRECORDED_TEST_S) for file, count in test_counts.items()}
    parts: list[list[str]] = [[] for _ in range(part.of)]
    for file in sorted(times_s, key=lambda file: (-times_s[file], file)):
        min(parts, key=lambda files: sum(times_s[each] for each in files)).append(file)
    return parts[part.number - 1]


def choose_turn(durations_s: Mapping[str, int], commits: int, get_time_left_s: Callable[[], float]) -> Iterator[str]:
    """Yield files that together fit into a turn. The time that is left is read anew before each file."""
    files, turn_left_s = sorted(durations_s), TURN_S
    first = commits % len(files)
    for file in files[first:] + files[:first]:
        if durations_s[file] <= min(turn_left_s, get_time_left_s()):
            turn_left_s -= durations_s[file]
            yield file


def read_durations_s(path: Path = DURATIONS) -> dict[str, int]:
    return json.loads(path.read_text())


def record_durations(results: Sequence[Result], path: Path = DURATIONS) -> None:
    """Record each file whose tests have all passed. The other files keep what they had."""
    failed = {each.file for each in results if each.failed}
    measured = {file: math.ceil(time_s) for file, time_s in sum_file_times_s(results).items() if file not in failed}
    path.write_text(json.dumps(read_durations_s(path) | measured, indent=2, sort_keys=True) + "\n")
