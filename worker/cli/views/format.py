"""Text for people: aligned tables, the step tree, sizes and durations. Values in, text out."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorate.engine.operation import OperationProgress, StepRecord
from quorate.text.control_characters import show_on_one_line
from quorate.text.step_titles import reword_step_title
from worker.cli.views.terminal import OWN_ESCAPE, measure_text

COLOURS = {"red": 31, "green": 32, "yellow": 33, "cyan": 36, "bold": 1, "dim": 2}
SIZE_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
BYTE_COUNT = re.compile(r"^(\d+) (bytes|MiB) ")


@dataclass(frozen=True, slots=True)
class TextColours:
    """Optional colours. A word always says the same, so nothing is lost without them."""

    on: bool = False

    def __call__(self, text: str, colour: str) -> str:
        return f"{OWN_ESCAPE}[{COLOURS[colour]}m{text}{OWN_ESCAPE}[0m" if self.on and text else text

    def state(self, word: str) -> str:
        good, bad = (
            {"OK", "ok", "active", "done", "verified", "restored", "thawed", "tidied", "laid", "maintained"}
            | {"rotated", "scaled", "migrated", "updated", "upgraded", "started", "good"},
            {"FAIL", "failed", "held", "silent"},
        )
        colour = "green" if word in good else "red" if word in bad else "cyan" if word == "NOTE" else "yellow"
        return self(word, colour)


def format_table(rows: Iterable[Sequence[str]], indent: str = "") -> str:
    """Align columns to their widest cell. The first row is the heading."""
    all_of = [list(map(show_on_one_line, row)) for row in rows]
    widths = [max(measure_text(row[n]) for row in all_of) for n in range(len(all_of[0]))] if all_of else []
    return "\n".join(
        (
            indent
            + "  ".join(cell + " " * (size - measure_text(cell)) for cell, size in zip(row, widths, strict=True))
        ).rstrip()
        for row in all_of
    )


def wrap_text(text: str, columns: int, into: str = "   ") -> str:
    """Wrap text; further lines begin with `into`. With 0 columns the text is not wrapped."""
    if not columns or measure_text(text) <= columns:
        return text
    lines = [""]
    indent = text[: len(text) - len(text.lstrip())]
    for word in text.split():
        longer = f"{lines[-1]} {word}" if lines[-1].strip() else f"{indent if len(lines) == 1 else into}{word}"
        if measure_text(longer) > columns and lines[-1].strip():
            lines.append(f"{into}{word}")
        else:
            lines[-1] = longer
    return "\n".join(lines)


def format_size(count: float) -> str:
    """`1.2 GiB`."""
    unit = 0
    while count >= 1024 and unit < len(SIZE_UNITS) - 1:
        count, unit = count / 1024, unit + 1
    return f"{count:.0f} {SIZE_UNITS[unit]}" if unit == 0 or count >= 100 else f"{count:.1f} {SIZE_UNITS[unit]}"


def format_seconds(seconds: float) -> str:
    """`0.3 s`, `42 s`, `5 min`, `3 h 5 min`, `2 d 4 h`."""
    whole = int(seconds)
    if seconds < 10:
        return f"{max(seconds, 0):.1f} s"
    if whole < 60:
        return f"{whole} s"
    if whole < 3600:
        return f"{whole // 60} min" + (f" {whole % 60} s" if whole < 600 and whole % 60 else "")
    if whole < 86400:
        return f"{whole // 3600} h {whole % 3600 // 60} min"
    return f"{whole // 86400} d {whole % 86400 // 3600} h"


def format_short_duration(seconds: float) -> str:
    """`0.8 ms`, `12 ms`, `1.3 s`: for disk latencies."""
    if seconds >= 1:
        return f"{seconds:.1f} s"
    return f"{1000 * seconds:.1f} ms" if seconds < 0.01 else f"{1000 * seconds:.0f} ms"


def format_clock(seconds: float) -> str:
    """`00:14`: minutes and seconds."""
    whole = max(0, int(seconds))
    return f"{whole // 60:02}:{whole % 60:02}"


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
