"""The progress of a running operation: its phases, the tree of its steps, and the lines of a long step."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import format_clock, format_seconds, format_size
from quorate.common.released_strings import parse_decisions, reword_step_title
from quorate.runbooks.row import Phase
from worker.cli.views.terminal import TextColours
from worker.service.operations.open_operation import parse_transfer
from worker.service.text.steps import PlaceActivity, combine_states, get_step_title, list_phases, name_step_and_hosts

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress, StepRecord


# The progress of an operation by its phases: a line for each that has ended, and one for the phase that runs.

BAR_WIDTH = 10
ADOPT_KEY = "adopt"  # it takes an operation over, and belongs to none of its phases
UNDO_PREFIX = "undo-"


def group_steps(runbook: str, progress: OperationProgress) -> list[Phase]:
    """Return the phases of the plan, and then the undo if one has begun."""
    phases = list_phases(runbook, [key for key in progress.titles if key != ADOPT_KEY])
    undone = tuple(dict.fromkeys(step.id for step in progress.steps if step.id.startswith(UNDO_PREFIX)))
    return [*phases, Phase("Undo", "", keys=undone)] if phases and undone else phases


def format_ended_lines(
    runbook: str, progress: OperationProgress, *, is_closed: bool, has_all_steps: bool = True
) -> Iterator[str]:
    """Yield a line for each phase that is done, and for each step that has failed, was skipped or has no phase.

    Without `has_all_steps`, the last steps of a closed operation may have passed unseen.
    """
    phases, states = group_steps(runbook, progress), list_step_states(progress)
    if not is_closed:
        states |= dict.fromkeys(list_retried_steps(progress, states), "running")
    grouped = {key for phase in phases for key in phase.keys}
    yield from (format_step_line(progress, key) for key in states if key not in grouped and states[key] != "running")
    for place, phase in enumerate(phases):
        begun = [key for key in phase.keys if key in states]
        yield from (format_step_line(progress, key) for key in begun if states[key] in {"failed", "skipped"})
        is_over = is_closed or any(key in states for later in phases[place + 1 :] for key in later.keys)
        has_last_step = phase.keys[-1] in states or (begun and not has_all_steps)
        if is_over and has_last_step and all(states[key] in {"done", "skipped"} for key in begun):
            duration_s = measure_duration_s([step for step in progress.steps if step.id in begun])
            yield f"done     {phase.name}{'' if duration_s is None else f', {format_seconds(duration_s)}'}"


def list_retried_steps(progress: OperationProgress, states: Mapping[str, str]) -> list[str]:
    """List the steps that are on record as failed only because the retry that a person chose has not reached them."""
    last = [] if progress.hold else list(parse_decisions(progress.decisions))[-1:]
    keys = (key for each in last if each.verb == "retry" for key in (each.step, UNDO_PREFIX + each.step))
    return [key for key in keys if states.get(key) == "failed"]


def list_step_states(progress: OperationProgress) -> dict[str, str]:
    records: dict[str, list[StepRecord]] = {}
    for step in progress.steps:
        records.setdefault(step.id, []).append(step)
    return {key: combine_states(steps) for key, steps in records.items()}


def measure_duration_s(steps: Sequence[StepRecord]) -> float | None:
    """Return the time from the first start to the last end; None if no step has recorded them."""
    spans = [(step.started, step.started + (step.duration_s or 0.0)) for step in steps if step.started]
    return max(end for _, end in spans) - min(start for start, _ in spans) if spans else None


def format_running_line(
    runbook: str, progress: OperationProgress, activities: Sequence[PlaceActivity], *, now: float, columns: int
) -> str:
    """Name the running phase and its step in at most `columns` characters. A transfer's figures are never cut."""
    running = [step for step in progress.steps if step.state == "running"]
    if not (running or progress.steps):
        return shorten_text(f"running  {reword_step_title(progress.title)}", columns)
    key = (running or progress.steps)[-1].id
    phase = next((each for each in group_steps(runbook, progress) if key in each.keys), None)
    title = get_step_title(progress, key) if running else reword_step_title(progress.title)
    text = show_on_one_line(f"{phase.name}: {title}" if phase and not key.startswith(UNDO_PREFIX) else title)
    keys = phase.keys if phase else (key,)
    started = min((step.started for step in progress.steps if step.id in keys and step.started), default=None)
    figures = describe_transfers(activities) or ("" if started is None else format_clock(max(0.0, now - started)))
    line = f"{shorten_text(f'running  {text}', columns - len(figures) - 2)}  {figures}"
    return shorten_text(line.rstrip(), columns)


def describe_transfers(activities: Sequence[PlaceActivity]) -> str:
    """Describe the transfer that lags most, with a bar, the rate and the time left as far as they are known."""
    transfers = [(report, each.rate) for each in activities if (report := parse_transfer(each.text))]
    if not transfers:
        return ""
    (count_bytes, total_bytes, _), rate = min(
        transfers, key=lambda each: (not each[0].total_bytes, each[0].count_bytes)
    )
    speed = [f"{format_size(rate)}/s"] if rate else []
    if not total_bytes:
        return ", ".join((format_size(count_bytes), *speed))
    share = min(1.0, count_bytes / total_bytes)
    bar = f"[{'#' * int(share * BAR_WIDTH):-<{BAR_WIDTH}}] {int(share * 100)}%"
    if not rate or share == 1:
        return ", ".join((bar, *speed))
    left = format_seconds(math.ceil((total_bytes - count_bytes) / rate)).replace(".0 s", " s")
    return ", ".join((bar, *speed, f"{left} left"))


def shorten_text(text: str, columns: int) -> str:
    return text if len(text) <= columns else f"{text[: max(0, columns - 3)].rstrip()}..."[: max(0, columns)]


# The steps of a running operation: as a tree that is redrawn, or as one line for each step.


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


# The lines of progress that a long step gets without a terminal. A short step has only the line of its end.

LONG_STEP_S, REPEAT_S = 10.0, 30.0


@dataclass(slots=True)
class LongSteps:
    """Remembers when each running step was last reported."""

    first_seen_at: dict[str, float] = field(default_factory=dict)  # the steps of a backup record no start
    reported_at: dict[str, float] = field(default_factory=dict)

    def take_due_lines(
        self, progress: OperationProgress, activities: Sequence[PlaceActivity], now: float
    ) -> Iterator[str]:
        """Yield a line for each long step that has had none lately, with the hosts that still work on it."""
        running = [step for step in progress.steps if step.state == "running"]
        for key in dict.fromkeys(step.id for step in running):
            records = [step for step in running if step.id == key]
            seen_at = self.first_seen_at.setdefault(key, now)
            elapsed_s = now - min(step.started or seen_at for step in records)
            if elapsed_s < LONG_STEP_S or now - self.reported_at.get(key, 0.0) < REPEAT_S:
                continue
            self.reported_at[key] = now
            hosts = sorted(step.host for step in records)
            news = "; ".join(
                f"{each.host}: {each}" if len(hosts) > 1 else str(each)
                for each in activities
                if each.host in hosts and each.text
            )
            line = f"running  {name_step_and_hosts(progress, key, hosts)}, {format_seconds(elapsed_s)} so far"
            yield f"{line}, {news}" if news else line
