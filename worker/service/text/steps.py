"""The steps of an operation in words: their titles and states, and what each node does."""

import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import format_seconds, format_size
from quorate.text.step_titles import reword_step_title
from worker.service.operations.open_operation import SlowStep, parse_byte_count

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress, StepRecord
    from worker.runtime.operations_client import OperationStatus

STALL_S = 15.0  # on a slow link, the count of an upload stands still while a part is sent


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
        size_bytes = parse_byte_count(self.text)
        parts = [
            self.text if size_bytes is None else f"{format_size(size_bytes)} {self.text.split(' ', 2)[2]}",
            f"{format_size(self.rate)}/s" if self.rate else "",
            f"attempt {self.attempt}" if self.attempt > 1 else "",
            f"no news for {format_seconds(self.silent_s)}" if self.silent_s > 3 else "",
            f"next try in {format_seconds(self.next_try_s)}" if self.next_try_s else "",
            f"last error: {self.failure}" if self.failure else "",
        ]
        return " · ".join(part for part in parts if part)


@dataclass(slots=True)
class ByteRates:
    """Transfer rates by node or store, from one heartbeat to the next."""

    samples: dict[str, tuple[float, int, float]] = field(default_factory=dict)  # time, byte count and rate

    def measure_activities(self, status: "OperationStatus") -> tuple[PlaceActivity, ...]:
        activities, now = [], time.time()
        for each in status.activities:
            silent_s = max(0.0, now - each.heartbeat_at) if each.heartbeat_at else 0.0
            wait_s = max(0.0, each.next_attempt_at - now) if each.next_attempt_at else 0.0
            rate = self.update_rate(each.place, now, parse_byte_count(each.text))
            if each.place in self.samples and (stalled_s := now - self.samples[each.place][0]) > STALL_S:
                silent_s, rate = stalled_s, 0.0  # the daemon repeats the heartbeat of a stalled transfer too
            activities.append(
                PlaceActivity(each.place, each.text, each.attempt, silent_s, rate, each.failure, wait_s)
            )
        return tuple(activities)

    def update_rate(self, place: str, now: float, count: int | None) -> float:
        """Note the byte count, and return the rate since the count last changed."""
        if count is None:
            self.samples.pop(place, None)
            return 0.0
        last_time, last_count, rate = self.samples.get(place, (now, count, 0.0))
        if count < last_count:
            last_time, last_count, rate = now, count, 0.0
        elif count > last_count and now > last_time:
            last_time, last_count, rate = now, count, (count - last_count) / (now - last_time)
        self.samples[place] = (last_time, last_count, rate)
        return rate


def combine_states(steps: Sequence["StepRecord"]) -> str:
    states = {step.state for step in steps}
    return next((state for state in ("failed", "running", "skipped", "done") if state in states), "pending")


def get_step_title(progress: "OperationProgress", key: str) -> str:
    """Return the title of a step as it is printed."""
    if key.startswith("undo-"):
        return reword_step_title(f"Undo: {progress.titles.get(key.removeprefix('undo-'), key)}")
    return reword_step_title(progress.titles.get(key, progress.title))


def name_step_and_hosts(progress: "OperationProgress", key: str, hosts: Sequence[str]) -> str:
    """Return a step's title with its hosts, unless it names them already or the step runs on no single host."""
    title, host_list = get_step_title(progress, key), ", ".join(hosts)
    is_named = title.endswith(f": {host_list}") or (host_list == "sandbox" and host_list in title.split())
    return title if is_named or host_list == "cluster" else f"{title} ({host_list})"


def describe_slow_step(progress: "OperationProgress", slow: SlowStep) -> str:
    """Describe a step that makes no progress. The command of its advice follows the text."""
    title = name_step_and_hosts(progress, slow.step, slow.hosts)
    return f"{title}: not finished after {slow.limit_s:.0f} s. If it does not end, run:"
