"""Show the progress of work that a command does itself, in the same form as the progress of an operation."""

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Self

lazy from rich.console import Console
lazy from rich.live import Live
lazy from rich.text import Text

from quorate.engine.operation import OperationProgress, StepRecord
from worker.cli.common.context import CliContext
from worker.cli.common.output import STATUS_LINE, can_redraw, get_colours, print_text, print_warning
from worker.cli.views.progress import (
    LongSteps,
    OperationView,
    format_running_line,
    format_step_line,
    render_step_tree,
)
from worker.cli.views.terminal import TextColours, prepare_for_terminal
from worker.service.operations.open_operation import parse_byte_count
from worker.service.text.steps import ByteRates, PlaceActivity

LONG_STEP_POLL_S, REDRAW_S = 1.0, 0.25
RATE_WINDOW_S = 0.5  # a rate between two single chunks would jump


@dataclass(slots=True)
class LocalProgress:
    """The steps of one command. This class only records them, which is all that `-o json` needs.

    `titles` has every step by its key, in order. `place` is the store or the node that the steps work with.
    """

    heading: str
    titles: Mapping[str, str]
    place: str
    steps: tuple[StepRecord, ...] = ()
    activity: PlaceActivity | None = None
    note: str = ""
    started_at: float = field(default_factory=time.time)
    rates: ByteRates = field(default_factory=ByteRates)
    rate_updated_at: float = 0.0
    lock: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def track_step(self, key: str) -> Iterator[None]:
        """Record a step as running, and then as done or failed."""
        earlier_steps, started_at, state = self.steps, time.time(), "failed"
        step = StepRecord(key, self.place, "running", started_at)
        self.steps, self.activity, self.rates = (*earlier_steps, step), None, ByteRates()
        try:
            yield
            state = "done"
        finally:
            step = replace(step, state=state, duration_s=time.time() - started_at)
            self.steps, self.note = (*earlier_steps, step), ""
            self.show_step_end()

    def report_activity(self, text: str) -> None:
        """Record what the running step does, such as `12 MiB read`. Any thread may call this.

        Compressed and plain bytes of one stream are reported in turns. Only the larger count is kept.
        """
        with self.lock:
            now, count, previous = time.time(), parse_byte_count(text), self.activity
            if not text or count == 0 or (previous and (count or 0) < (parse_byte_count(previous.text) or 0)):
                return
            rate = previous.rate if previous else 0.0
            if now - self.rate_updated_at >= RATE_WINDOW_S:
                rate, self.rate_updated_at = self.rates.update_rate(self.place, now, text), now
            self.activity = PlaceActivity(self.place, text, attempt=1, silent_s=0.0, rate=rate)

    def show_note(self, note: str) -> None:
        """Say why the running step waits."""
        print_warning(note)

    def show_step_end(self) -> None:
        """Show that a step has ended."""

    def build_progress(self) -> OperationProgress:
        steps = self.steps
        is_done = sum(step.state == "done" for step in steps) == len(self.titles)
        phase = "failed" if any(step.state == "failed" for step in steps) else "done" if is_done else "running"
        return OperationProgress("", phase, "", steps, dict(self.titles))


@dataclass(slots=True)
class LineProgress(LocalProgress):
    """The display without a terminal: a line when a step ends, and at intervals while a long one runs."""

    long_steps: LongSteps = field(default_factory=LongSteps)
    shows_done_steps: bool = True
    poll_s: float = LONG_STEP_POLL_S

    def show_step_end(self) -> None:
        step, activity = self.steps[-1], self.activity
        if step.state == "done" and not self.shows_done_steps:
            return
        line = format_step_line(self.build_progress(), step.id)
        amount = f", {replace(activity, rate=0.0)}" if activity and parse_byte_count(activity.text) else ""
        with self.lock:
            print_progress_line(line + amount)

    def show_long_step(self, now: float) -> None:
        with self.lock:
            activities = (activity,) if (activity := self.activity) else ()
            for line in self.long_steps.take_due_lines(self.build_progress(), activities, now):
                print_progress_line(line)

    @contextmanager
    def watch_long_steps(self) -> Iterator[Self]:
        """Report long steps from a thread, because a step that hangs reports nothing itself."""
        stop = threading.Event()

        def watch() -> None:
            while not stop.wait(self.poll_s):
                self.show_long_step(time.time())

        threading.Thread(target=watch, name="long-steps", daemon=True).start()
        try:
            yield self
        finally:
            stop.set()


@dataclass(slots=True)
class StatusProgress(LineProgress):
    """The display on a terminal: the same lines, and below them the running step, which changes in place."""

    poll_s: float = REDRAW_S

    def show_long_step(self, now: float) -> None:
        with self.lock:
            if self.steps and self.steps[-1].state == "running":
                activities, columns = (self.activity,) if self.activity else (), STATUS_LINE.columns
                line = format_running_line("", self.build_progress(), activities, now=now, columns=columns)
                STATUS_LINE.draw(get_colours()(line, "cyan"))

    def show_step_end(self) -> None:
        with self.lock:
            STATUS_LINE.erase()
        LineProgress.show_step_end(self)


def print_progress_line(line: str) -> None:
    """Print a line. If nobody reads the output any more, the work and its clean-up still continue."""
    with suppress(OSError):
        print_text(line)


@dataclass(slots=True)
class TreeProgress(LocalProgress):
    """The display of `--verbose` on a terminal: the step tree, which a thread redraws in place."""

    colours: TextColours = field(default_factory=get_colours)

    def show_note(self, note: str) -> None:
        self.note = note

    def render_tree(self) -> Text:
        now, activity = time.time(), self.activity
        view = OperationView(
            heading=self.heading,
            progress=self.build_progress(),
            activities=(activity,) if activity else (),
            note=self.note,
            elapsed_s=now - self.started_at,
            now=now,
        )
        return Text.from_ansi(prepare_for_terminal(render_step_tree(view, self.colours)))


@contextmanager
def open_local_progress(
    cli: CliContext,
    *,
    heading: str,
    titles: Mapping[str, str],
    place: str,
    precedes_plan: bool = False,
) -> Iterator[LocalProgress]:
    """Choose the display as an operation does: none for JSON, and else lines, or on a verbose terminal the tree.

    Steps that precede a plan leave no line when they are done, so that the plan fits on the screen.
    """
    if cli.is_json:
        yield LocalProgress(heading, titles, place)
    elif not (can_redraw() and cli.is_verbose):
        display = StatusProgress if can_redraw() else LineProgress
        shows_done_steps = cli.is_verbose or not precedes_plan
        with display(heading, titles, place, shows_done_steps=shows_done_steps).watch_long_steps() as lines:
            yield lines
    else:
        progress = TreeProgress(heading, titles, place)
        with Live(console=Console(highlight=False), get_renderable=progress.render_tree):
            yield progress
