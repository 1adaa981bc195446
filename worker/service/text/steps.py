"""The steps of an operation in words: their titles, states and phases, and what each node does."""

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import format_seconds, format_size
from quorate.common.released_strings import is_place_in_title, reword_step_title
from quorate.runbooks.row import Phase
from quorate.runbooks.table import find_runbook
from worker.service.operations.open_operation import SlowStep, parse_transfer

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress, StepRecord
    from worker.runtime.operations_client import OperationStatus


STALL_S = 15.0  # on a slow link, the count of an upload stands still while a part is sent
RATE_SPAN_S = 10.0  # counts rise in leaps, so a rate is the mean of about this time


@dataclass(frozen=True, slots=True)
class PlaceActivity:
    """The last reported activity of one node or store. `rate` is in bytes a second, if it counts bytes."""

    host: str
    text: str
    attempt: int
    silent_s: float
    rate: float = 0.0
    failure: str = ""
    next_try_s: float = 0.0

    def __str__(self) -> str:
        return show_on_one_line(self.describe())

    def describe(self) -> str:
        """Describe it in the first line. Further lines are the output of the last error."""
        parts = [
            *self._describe_transfer(),
            f"attempt {self.attempt}" if self.attempt > 1 else "",
            f"no news for {format_seconds(self.silent_s)}" if self.silent_s > 3 else "",
            f"next try in {format_seconds(self.next_try_s)}" if self.next_try_s else "",
            f"last error: {self.failure}" if self.failure else "",
        ]
        return " · ".join(part for part in parts if part)

    def _describe_transfer(self) -> tuple[str, ...]:
        if not (report := parse_transfer(self.text)):
            return (self.text,)
        count, total, verb = report
        amount = f"{format_size(count)} of {format_size(total)}" if total else format_size(count)
        left = f"{format_seconds(math.ceil((total - count) / self.rate))} left" if self.rate and total > count else ""
        return f"{amount} {verb}", f"{format_size(self.rate)}/s" if self.rate else "", left


@dataclass(slots=True)
class ByteRates:
    """The present rates of transfers, by node or store."""

    samples: dict[str, list[tuple[float, int]]] = field(default_factory=dict)  # the time and the count of each change
    verbs: dict[str, str] = field(default_factory=dict)  # another one begins another transfer

    def measure_activities(self, status: OperationStatus) -> tuple[PlaceActivity, ...]:
        activities, now = [], time.time()
        for each in status.activities:
            silent_s = max(0.0, now - each.heartbeat_at) if each.heartbeat_at else 0.0
            wait_s = max(0.0, each.next_attempt_at - now) if each.next_attempt_at else 0.0
            rate = self.update_rate(each.place, now, each.text)
            if each.place in self.samples and (stalled_s := now - self.samples[each.place][-1][0]) > STALL_S:
                silent_s, rate = stalled_s, 0.0  # the daemon repeats the heartbeat of a stalled transfer too
            activities.append(
                PlaceActivity(each.place, each.text, each.attempt, silent_s, rate, each.failure, wait_s)
            )
        return tuple(activities)

    def update_rate(self, place: str, now: float, text: str) -> float:
        """Note the byte count of a heartbeat, and return the rate; 0 if it is not known yet."""
        samples = self.samples.pop(place, [])
        if not (report := parse_transfer(text)):
            return 0.0
        if samples and (report.count_bytes < samples[-1][1] or report.verb != self.verbs[place]):
            samples = []
        if not samples or report.count_bytes > samples[-1][1]:
            samples.append((now, report.count_bytes))
        while len(samples) > 2 and now - samples[1][0] >= RATE_SPAN_S:
            del samples[0]
        self.samples[place], self.verbs[place] = samples, report.verb
        (first_at, first_count), (last_at, last_count) = samples[0], samples[-1]
        return (last_count - first_count) / (last_at - first_at) if last_at > first_at else 0.0


def combine_states(steps: Sequence[StepRecord]) -> str:
    states = {step.state for step in steps}
    return next((state for state in ("failed", "running", "skipped", "done") if state in states), "pending")


def get_step_title(progress: OperationProgress, key: str) -> str:
    """Return the title of a step as it is printed."""
    if key.startswith("undo-"):
        return reword_step_title(f"Undo: {progress.titles.get(key.removeprefix('undo-'), key)}")
    return reword_step_title(progress.titles.get(key, progress.title))


def name_step_and_hosts(progress: OperationProgress, key: str, hosts: Sequence[str]) -> str:
    """Return a step's title with its hosts, unless it names them already or the step runs on no single host."""
    title, host_list = get_step_title(progress, key), ", ".join(hosts)
    return title if is_place_in_title(host_list, title) or host_list == "cluster" else f"{title} ({host_list})"


def describe_slow_step(progress: OperationProgress, slow: SlowStep) -> str:
    """Describe a step that makes no progress. The command of its advice follows the text."""
    title = name_step_and_hosts(progress, slow.step, slow.hosts)
    return f"{title}: not finished after {slow.limit_s:.0f} s. If it does not end, run:"


# Group the steps of an operation into the phases of its runbook, in which people read them.
# The groups follow from the keys of the steps. No plan stores them, so no digest covers them.


def list_phases(runbook: str, keys: Sequence[str]) -> list[Phase]:
    """Group the steps. One that opens no later phase belongs to that of the step before it.

    The list is empty for a runbook without phases, whose steps are shown one by one.
    """
    row = find_runbook(runbook)
    phases = row.phases if row else ()
    declared = phases(keys) if callable(phases) else phases
    if not declared:
        return []
    groups: list[list[str]] = [[] for _ in declared]
    place = 0
    for key in keys:
        place = next((later for later in range(place + 1, len(declared)) if opens_phase(key, declared[later])), place)
        groups[place].append(key)
    return [replace(phase, keys=tuple(group)) for phase, group in zip(declared, groups, strict=True) if group]


def opens_phase(key: str, phase: Phase) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in phase.openers.split())
