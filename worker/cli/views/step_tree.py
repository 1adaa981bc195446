"""The steps of a running operation: as a tree that is redrawn, or as one line for each step."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.text.quantities import format_clock, format_seconds
from quorate.text.released_strings import reword_step_title
from worker.cli.views.format import TextColours
from worker.service.text.steps import PlaceActivity, combine_states, get_step_title, name_step_and_hosts

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress, StepRecord


@dataclass(frozen=True, slots=True)
class OperationView:
    """The state of an operation at one moment, as it is displayed."""

    heading: str
    progress: OperationProgress
    activities: tuple[PlaceActivity, ...] = ()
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
    records = [step for step in view.progress.steps if step.id == key]
    state = combine_states(records)
    colour = {"done": "green", "running": "cyan", "failed": "red", "skipped": "yellow", "pending": "dim"}[state]
    text = (
        f"  {STATE_MARKS[state]} {number:>2} {get_step_title(view.progress, key):<52} "
        f"{format_step_time(view, records, key):<22}"
    )
    lines = [paint(text.rstrip(), colour)]
    if state == "running":
        activities = {each.host: each for each in view.activities}
        places = [step.host for step in records if step.state != "done"]
        lines += [f"       {place}  {str(activities.get(place, '')) or 'running'}" for place in places]
    return lines


def format_step_line(progress: OperationProgress, key: str) -> str:
    """Show the state of a step in one line, with its duration when it is done."""
    steps = [step for step in progress.steps if step.id == key]
    state = combine_states(steps)
    hosts = sorted(step.host for step in steps if state != "failed" or step.state == "failed")
    durations = [step.duration_s for step in steps if step.duration_s is not None]
    duration = f", {format_seconds(max(durations))}" if state == "done" and durations else ""
    return f"{state:<8} {name_step_and_hosts(progress, key, hosts)}{duration}"


def format_step_time(view: OperationView, steps: Sequence[StepRecord], key: str) -> str:
    """Show the duration of a finished step; for a running one the time so far and the expected time."""
    expected = (view.expected or {}).get(key)
    expectation = f" (expected {format_seconds(expected)})" if expected else ""
    if not steps:
        return expectation.strip(" ()")
    if any(step.state == "running" for step in steps):
        started_at = min(step.started or view.now for step in steps)
        return f"{format_clock(view.now - started_at)}{expectation}"
    return format_seconds(max(step.duration_s or 0 for step in steps))
