"""Follow an operation: show progress until it is closed or held, and its result. Ctrl-C ends only the display."""

import time
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
lazy import asyncio

lazy from rich.console import Console
lazy from rich.text import Text

from quorate.common.advice import Advice, advise, decode_advice
from quorate.common.errors import Detached, Held, QuorateError, StillRunning
from worker.cli.common.context import CliContext
from worker.cli.common.output import STATUS_LINE, can_redraw, print_json, print_text, print_warning
from worker.cli.views.open_operation import format_notes, format_progress_lines, format_slow_steps
from worker.cli.views.progress import (
    LongSteps,
    OperationView,
    format_running_line,
    format_step_line,
    render_step_tree,
)
from worker.cli.views.results import get_next_repair, render_result
from worker.cli.views.terminal import ViewStyle, format_error_lines, format_next, prepare_for_terminal, wrap_beside
from worker.service.json.open_operation import build_step_answers
from worker.service.json.results import result_json
from worker.service.operations.open_operation import list_slow_steps
from worker.service.operations.waiting import Waiting, follow_operation, run_operation
from worker.service.records.results import advise_after_failure, get_result_exit_code, is_operation_result
from worker.service.text.steps import ByteRates
lazy from quorate.runbooks.row import RunbookResult
lazy from worker.inventory_file import Settings
lazy from worker.runtime.operations_client import OperationRun, OperationStatus
lazy from worker.service.diagnosis.overview import advise_repair
lazy from worker.service.doctor.diagnosis import diagnose_clusters

if TYPE_CHECKING:
    from rich.live import Live

    from quorate.engine.operation import OperationProgress


HOUR = "1h"
DETACH_HINT = "Ctrl-C ends only this display."
DISPLAY_POLL_S = 0.3
SCRIPT_POLL_S = 2.0  # each query takes processor time from the daemon


@dataclass(slots=True)
class LineDisplay:
    """The display without a terminal: each line is printed once. Scripts get only the reasons for waiting.

    A line stands for a phase, and with `--verbose` for a step.
    """

    cli: CliContext
    printed_lines: set[str] = field(default_factory=set)
    long_steps: LongSteps = field(default_factory=LongSteps)
    progress: OperationProgress | None = None  # the last one shown
    rates: ByteRates = field(default_factory=ByteRates)

    def show_status(self, status: OperationStatus) -> None:
        if self.cli.is_json:
            self.print_new_lines(
                (status.note, *format_notes(status, self.cli.format_advice, self.cli.console_url)), print_warning
            )
        else:
            self.print_new_lines(format_progress_lines(status, self.cli.style), print_text)
            self.print_long_steps(status)
            self.progress = status.progress

    def print_long_steps(self, status: OperationStatus) -> None:
        """Print the progress of long steps, unless the operation waits for a person, which its notes say."""
        waits = any(each and (each.awaiting or each.hold) for each in (status, status.child))
        if status.progress and not (waits or status.is_closed):
            activities = self.rates.measure_activities(status)
            for line in self.long_steps.take_due_lines(status.progress, activities, time.time()):
                print_text(line)

    def print_new_lines(self, lines: Iterable[str], print_line: Callable[[str], None]) -> None:
        for line in lines:
            if line and line not in self.printed_lines:
                self.printed_lines.add(line)
                print_line(line)

    def close(self) -> None:
        """Name the steps that have not ended, so that the output shows how far the operation has come."""
        if progress := self.progress:
            running = (step.id for step in progress.steps if step.state == "running")
            self.print_new_lines((format_step_line(progress, key) for key in running), print_text)


@dataclass(slots=True)
class PhaseDisplay(LineDisplay):
    """The display on a terminal: the same lines, and below them the running phase, which changes in place."""

    def show_status(self, status: OperationStatus) -> None:
        style = self.cli.style
        slow = list(format_slow_steps(status, style.format_advice))  # shown only while they are slow
        self.print_new_lines((line for line in format_progress_lines(status, style) if line not in slow), print_text)
        self.progress = progress = status.progress
        if status.is_closed or status.hold or status.awaiting or progress is None:
            STATUS_LINE.erase()
            return
        activities, columns = self.rates.measure_activities(status), STATUS_LINE.columns
        line = format_running_line(status.run.kind, progress, activities, now=time.time(), columns=columns)
        hint = DETACH_HINT
        if not progress.cancel_refusal:
            with_cancel = f"{DETACH_HINT} To stop: {style.format_advice(advise('cancel', status.run.operation))}"
            hint = with_cancel if len(with_cancel) <= columns else hint
        commands = [style.format_advice(each.advice) for each in list_slow_steps(status)]
        warnings = (
            style.paint(row, "yellow") for each in slow for row in wrap_beside("", each, columns, " " * 9, commands)
        )
        STATUS_LINE.draw(style.paint(line, "cyan"), *warnings, style.paint(hint, "dim"))

    def close(self) -> None:
        STATUS_LINE.erase()
        LineDisplay.close(self)


@dataclass(slots=True)
class TreeDisplay:
    """The display of `--verbose` on a terminal: the step tree, redrawn in place from the first status on."""

    style: ViewStyle
    live: Live | None = None
    rates: ByteRates = field(default_factory=ByteRates)

    def show_status(self, status: OperationStatus) -> None:
        from rich.live import Live

        if self.live is None:
            self.live = Live(console=Console(highlight=False), auto_refresh=False)
            self.live.start()
        self.live.update(Text.from_ansi(prepare_for_terminal(self.render_status(status))), refresh=True)

    def render_status(self, status: OperationStatus) -> str:
        if status.progress is None:
            return status.note or "…"
        run, now, format_advice = status.run, time.time(), self.style.format_advice
        footer = ""
        if not (status.is_closed or status.hold):
            cancel_command = format_advice(advise("cancel", run.operation))
            footer = f"Ctrl-C only ends this display; the operation continues. To stop it: {cancel_command}"
        view = OperationView(
            heading=f"{run.kind.upper()} {run.cluster}  {run.operation}",
            progress=status.progress,
            activities=self.rates.measure_activities(status),
            expected=status.expected_s,
            note="\n".join([*format_notes(status, format_advice, self.style.console_url), status.note or footer]),
            elapsed_s=now - run.started_at,
            now=now,
        )
        return render_step_tree(view, self.style.paint)

    def close(self) -> None:
        if self.live:
            self.live.stop()


@dataclass(slots=True)
class OperationFollower:
    """How one command waits for an operation. Its answer gets the fields as they become known."""

    cli: CliContext
    timeout_s: float

    def start_and_wait(self, settings: Settings, kind: str, request: Any) -> RunbookResult:
        """Start an operation, then wait for its end."""
        return self.run_waiting_service(
            request.operation, lambda waiting: run_operation(settings, kind, request, waiting)
        )

    def follow_operation(self, settings: Settings, operation: str) -> RunbookResult:
        """Wait for an operation that was started before."""
        return self.run_waiting_service(operation, lambda waiting: follow_operation(settings, operation, waiting))

    def run_waiting_service[T](self, operation: str, service: Callable[[Waiting], Coroutine[Any, Any, T]]) -> T:
        """Run a service that waits for the operation. After Ctrl-C, Detached says how to follow it again."""
        display, last_status = self.choose_display(), None

        def show_status(status: OperationStatus) -> None:
            nonlocal last_status
            last_status = status
            display.show_status(status)

        waiting = Waiting(
            self.timeout_s,
            poll_s=SCRIPT_POLL_S if self.cli.is_json else DISPLAY_POLL_S,
            on_start=self.report_start,
            on_status=show_status,
            on_end=display.close,
            warn=print_warning,
        )
        try:
            return asyncio.run(service(waiting))
        except KeyboardInterrupt:
            raise Detached(f"detached; {operation} continues", next=advise("watch", operation)) from None
        except (Held, StillRunning) as error:
            if last_status:
                self.cli.draft.update(steps=build_step_answers(last_status))
                if isinstance(error, Held):
                    self.cli.draft.update(outcome="held", where=last_status.hold.where if last_status.hold else ())
            raise

    def choose_display(self) -> LineDisplay | TreeDisplay:
        if self.cli.is_json or not can_redraw():
            return LineDisplay(self.cli)
        return TreeDisplay(self.cli.style) if self.cli.is_verbose else PhaseDisplay(self.cli)

    def report_start(self, run: OperationRun) -> None:
        self.cli.draft.update(operation=run.operation)
        if not self.cli.is_json:
            watch = f"; to follow it again: {self.cli.format_advice(advise('watch', run.operation))}"
            print_text(f"{run.operation} was sent to the daemon{watch if self.cli.is_verbose else '.'}")
            if self.cli.console_url:
                print_text(f"in the console: {self.cli.console_url}/operations/{run.operation}")


def print_result(result: RunbookResult, cli: CliContext) -> int:
    """Print the result, and return the exit code."""
    data = result_json(result, cli.format_advice)
    if cli.is_json:
        print_json(data)
    else:
        print_text(render_result(result, cli.style))
        if is_operation_result(result) and result.error:
            advice = replace_inspection(cli, advise_after_failure(result))
            print_warning(format_error_lines(result.error.message, cli.format_advice(advice)))
        elif repair := get_next_repair(result, cli.style):
            print_text(format_next(cli.format_advice(repair)))
        elif is_operation_result(result) and result.next:
            print_text(format_next(cli.format_advice(replace_inspection(cli, decode_advice(result.next)))))
        elif data.get("next"):
            print_text(format_next(data["next"]))
    return get_result_exit_code(result)


# After an operation or its refusal, run the diagnosis for the person, so that `next:` is the command that mends.


def replace_inspection(cli: CliContext, advice: Advice) -> Advice:
    """Replace `quorate inspect CLUSTER` by the command that the diagnosis advises. Other advice stays."""
    if advice.command != advise("inspect").command or len(advice.arguments) != 1:
        return advice
    with suppress(QuorateError):
        diagnosed = advise_repair(asyncio.run(diagnose_clusters(cli.build_wiring(), advice.arguments)))
        if diagnosed and diagnosed.format_command() != cli.rebuild_command().format_command():
            return diagnosed
    return advice
