"""The steps of a running operation: as a tree that is redrawn, or as one line for each step."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.engine.operation import OperationProgress, StepRecord
from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import format_clock, format_seconds, format_size
from quorate.text.step_titles import reword_step_title
from worker.cli.views.format import TextColours

BYTE_COUNT = re.compile(r"^(\d+) (bytes|MiB) ")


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
        counted = parse_byte_count(self.text)
        parts = [
            self.text if counted is None else f"{format_size(counted)} {self.text.split(' ', 2)[2]}",
            f"{format_size(self.rate)}/s" if self.rate else "",
            f"attempt {self.attempt}" if self.attempt > 1 else "",
            f"no news for {format_seconds(self.silent_s)}" if self.silent_s > 3 else "",
            f"next try in {format_seconds(self.next_try_s)}" if self.next_try_s else "",
            f"last error: {self.failure}" if self.failure else "",
        ]
        return show_on_one_line(" · ".join(part for part in parts if part))


def parse_byte_count(text: str) -> int | None:
    """Parse `12 MiB stored` or `12582912 bytes sent`; None if a heartbeat has no byte count."""
    found = BYTE_COUNT.match(text)
    return int(found[1]) << (20 if found[2] == "MiB" else 0) if found else None


@dataclass(frozen=True, slots=True)
class OperationView:
    """The state of an operation at one moment, as it is displayed."""

    heading: str
    progress: OperationProgress
    doing: tuple[PlaceActivity, ...] = ()
    expected: dict[str, float] | None = None
    note: str = ""
    elapsed_s: float = 0.0
    now: float = 0.0


STATE_MARKS = {"done": "✓", "running": "▸", "failed": "✗", "skipped": "-", "pending": "·"}


def render_step_tree(view: OperationView, paint: TextColours) -> str:
    """Render every step with its hosts and duration, and below a running step the activity of each host."""
    progress = view.progress
    keys = list(dict.fromkeys((*progress.titles, *(step.id for step in progress.steps))))
    lines = [f"{paint(view.heading, 'bold')}  {progress.phase}  {format_clock(view.elapsed_s)}"]
    for number, key in enumerate(keys, 1):
        lines += render_step(view, paint, number, key)
    if not keys:
        lines.append(f"  ▸ {reword_step_title(progress.title)}")
    if view.note:
        lines.append(paint(view.note, "yellow"))
    return "\n".join(lines)


def render_step(view: OperationView, paint: TextColours, number: int, key: str) -> list[str]:
    here = [step for step in view.progress.steps if step.id == key]
    state = combine_states(here)
    colour = {"done": "green", "running": "cyan", "failed": "red", "skipped": "yellow", "pending": "dim"}[state]
    text = (
        f"  {STATE_MARKS[state]} {number:>2} {get_step_title(view.progress, key):<52} "
        f"{format_step_time(view, here, key):<22}"
    )
    lines = [paint(text.rstrip(), colour)]
    if state == "running":
        heard = {each.host: each for each in view.doing}
        places = [step.host for step in here if step.state != "done"]
        lines += [f"       {place}  {str(heard.get(place, '')) or 'running'}" for place in places]
    return lines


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
    title, listed = get_step_title(progress, key), ", ".join(hosts)
    is_named = title.endswith(f": {listed}") or (listed == "sandbox" and listed in title.split())
    return title if is_named or listed == "cluster" else f"{title} ({listed})"


def format_step_line(progress: OperationProgress, key: str) -> str:
    """Show the state of a step in one line, with its duration when it is done."""
    steps = [step for step in progress.steps if step.id == key]
    state = combine_states(steps)
    hosts = sorted(step.host for step in steps if state != "failed" or step.state == "failed")
    durations = [step.duration_s for step in steps if step.duration_s is not None]
    took = f", {format_seconds(max(durations))}" if state == "done" and durations else ""
    return f"{state:<8} {name_step_and_hosts(progress, key, hosts)}{took}"


def format_step_time(view: OperationView, steps: Sequence[StepRecord], key: str) -> str:
    """Show the duration of a finished step; for a running one the time so far and the expected time."""
    expected = (view.expected or {}).get(key)
    usual = f" (expected {format_seconds(expected)})" if expected else ""
    if not steps:
        return usual.strip(" ()")
    if any(step.state == "running" for step in steps):
        began = min(step.started or view.now for step in steps)
        return f"{format_clock(view.now - began)}{usual}"
    return format_seconds(max(step.duration_s or 0 for step in steps))
