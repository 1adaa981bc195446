"""Follow an operation: show its progress until it is closed or held. Ctrl-C stops only the display."""

import asyncio
import json
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from quorate.advice import decode_advice
from quorate.errors import Detached, Held, StillRunning
from worker.cli.common.context import CliContext
from worker.cli.common.output import OutputForm, get_colours, print_text, print_warning
from worker.cli.views.open_operation import attempts_json, format_approval_command, format_choices, format_notes
from worker.cli.views.terminal import prepare_for_terminal
from worker.service.json.values import to_json_value
from worker.service.settings import gc_disabled

if TYPE_CHECKING:
    from quorate.engine.runbook import RunbookResult
    from worker.cli.views.step_tree import OperationView, PlaceActivity
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus

HOUR = "1h"
LATE_S = 12.0  # commands that can do without an answer give up earlier
NO_ATTEMPT = dict.fromkeys(("attempt", "last_error", "next_attempt"))


class Display(Protocol):
    @property
    def poll_s(self) -> float: ...

    def show(self, glimpse: "OperationStatus") -> None: ...


@dataclass(slots=True)
class ChangeDisplay:
    """A display that prints only changes."""

    display: Display
    last: "OperationStatus | None" = None

    def show(self, glimpse: "OperationStatus") -> None:
        self.last = glimpse
        self.display.show(glimpse)

    @property
    def steps(self) -> list[Any]:
        """The steps as JSON; a running step has its attempt."""
        if not (self.last and self.last.progress):
            return []
        tried = {(each.pop("step"), each.pop("host")): each for each in attempts_json(self.last)}
        return [
            {**to_json_value(step), **tried.get((step.id, step.host), NO_ATTEMPT)}
            for step in self.last.progress.steps
        ]

    @property
    def where(self) -> list[str]:
        return list(self.last.hold.where) if self.last and self.last.hold else []


@dataclass(slots=True)
class ByteRates:
    """Transfer rates by node or store, from one heartbeat to the next."""

    last: dict[str, tuple[float, int, float]] = field(default_factory=dict)

    def doing(self, glimpse: "OperationStatus") -> "tuple[PlaceActivity, ...]":
        from worker.cli.views.step_tree import PlaceActivity, parse_byte_count

        out, now = [], time.time()
        for each in glimpse.heard:
            silent_s = max(0.0, now - each.at) if each.at else 0.0
            wait_s = max(0.0, each.next_at - now) if each.next_at else 0.0
            rate = self.rate(each.place, now, parse_byte_count(each.text))
            out.append(PlaceActivity(each.place, each.text, each.attempt, silent_s, rate, each.failure, wait_s))
        return tuple(out)

    def rate(self, place: str, now: float, count: int | None) -> float:
        if count is None:
            self.last.pop(place, None)
            return 0.0
        before, counted, rate = self.last.get(place, (now, count, 0.0))
        if count < counted:
            before, counted, rate = now, count, 0.0
        elif count > counted and now > before:
            before, counted, rate = now, count, (count - counted) / (now - before)
        self.last[place] = (before, counted, rate)
        return rate


@dataclass(slots=True)
class SilentDisplay:
    """The display for scripts: print only reasons for waiting, once each, on standard error."""

    here: CliContext
    notes: set[str] = field(default_factory=set)
    # The end of an operation is reported at once; each query takes processor time from the daemon.
    poll_s: float = 2.0

    def show(self, glimpse: "OperationStatus") -> None:
        for note in (glimpse.note, *format_notes(glimpse, self.here)):
            if note and note not in self.notes:
                self.notes.add(note)
                print_warning(note)


@dataclass(slots=True)
class LineDisplay:
    """The display without a terminal: a line when a step begins, ends or fails, and for every other note."""

    here: CliContext
    said: set[str] = field(default_factory=set)
    poll_s: float = 0.3

    def show(self, glimpse: "OperationStatus") -> None:
        for line in format_progress_lines(glimpse, self.here):
            if line not in self.said:
                self.said.add(line)
                print_text(line)


@dataclass(slots=True)
class TreeDisplay:
    """The display on a terminal: the step tree, redrawn in place."""

    here: CliContext
    live: Any
    expecting: Callable[[], dict[str, float]]
    expected: dict[str, float] = field(default_factory=dict)
    rates: ByteRates = field(default_factory=ByteRates)
    poll_s: float = 0.3

    def show(self, glimpse: "OperationStatus") -> None:
        from rich.text import Text

        from worker.cli.views.step_tree import render_step_tree

        view = self.view(glimpse)
        text = render_step_tree(view, get_colours()) if view else glimpse.note or "…"
        self.live.update(Text.from_ansi(prepare_for_terminal(text)), refresh=True)

    def view(self, glimpse: "OperationStatus") -> "OperationView | None":
        from worker.cli.views.step_tree import OperationView

        if glimpse.progress is None:
            return None
        found, now = glimpse.found, time.time()
        self.expected = self.expected or self.expecting()  # the plan is recorded a moment after the operation starts
        over = glimpse.closed or glimpse.hold
        footer = (
            ""
            if over
            else "Ctrl-C only ends this display; the operation continues. To stop it: "
            f"{self.here.format_advice(f'quorate cancel {found.operation}')}"
        )
        return OperationView(
            heading=f"{found.kind.upper()} {found.cluster}  {found.operation}",
            progress=glimpse.progress,
            doing=self.rates.doing(glimpse),
            expected=self.expected,
            note="\n".join([*format_notes(glimpse, self.here), glimpse.note or footer]),
            elapsed_s=now - found.began,
            now=now,
        )


def format_progress_lines(glimpse: "OperationStatus", here: CliContext) -> Iterator[str]:
    """Yield the notes about one status; the caller prints each of them only once."""
    from worker.cli.views.step_tree import format_step_line

    if progress := glimpse.progress:
        yield from (format_step_line(progress, key) for key in dict.fromkeys(step.id for step in progress.steps))
    yield from format_notes(glimpse, here)
    if glimpse.note:
        yield glimpse.note


@asynccontextmanager
async def open_operations(settings: "Settings") -> AsyncIterator["OperationsClient"]:
    """Connect to the server. Temporal's library is loaded here, because it takes most of a command's start time."""
    with gc_disabled():
        from worker.runtime.operations_client import connect_operations as connected
        from worker.runtime.operations_client import get_server_address
    where = get_server_address(settings)
    late = f"waiting for {f'Temporal at {where}' if where else 'the daemon, which is starting'}"
    telling = asyncio.get_running_loop().call_later(LATE_S, print_warning, late)
    try:
        async with connected(settings) as client:
            telling.cancel()
            yield client
    finally:
        telling.cancel()


@contextmanager
def open_display(
    here: CliContext, output: OutputForm, expecting: Callable[[], dict[str, float]]
) -> Iterator[ChangeDisplay]:
    if output is OutputForm.JSON:
        yield ChangeDisplay(SilentDisplay(here))
    elif not sys.stdout.isatty():
        yield ChangeDisplay(LineDisplay(here))
    else:
        from rich.console import Console
        from rich.live import Live

        with Live(console=Console(highlight=False), auto_refresh=False) as live:
            yield ChangeDisplay(TreeDisplay(here, live, expecting))


def read_expected_times(settings: "Settings", operation: str) -> dict[str, float]:
    """Return the usual duration of each step, if the plan is recorded on this machine."""
    path = settings.operations / operation / "plan.json"
    try:
        steps = json.loads(path.read_text())["chosen"]["steps"]
        return {step["key"]: step["expected_s"] for step in steps}
    except (OSError, ValueError, KeyError, TypeError):
        return {}


async def wait_for_result(
    operations: "OperationsClient", found: "OperationRun", patience_s: float, shown: ChangeDisplay
) -> "RunbookResult":
    """Wait for the result. Held and StillRunning leave the operation as it is."""
    async for glimpse in operations.watch(found, patience_s, shown.display.poll_s):
        shown.show(glimpse)
    if shown.last and shown.last.hold and not shown.last.closed:
        raise build_held_error(shown.last)
    return await operations.result(found)


def build_held_error(glimpse: "OperationStatus") -> Held:
    assert glimpse.hold is not None
    said = "\n".join((glimpse.hold.reason, *glimpse.hold.where, *glimpse.hold.notes))
    return Held(f"held at step {glimpse.hold.step}: {said}", next=format_choices(glimpse))


@dataclass(slots=True)
class OperationFollower:
    """How one command waits for an operation. `fields` of its JSON output are filled in as they become known."""

    here: CliContext
    output: OutputForm
    patience_s: float
    fields: dict[str, Any]

    def begin(self, settings: "Settings", kind: str, request: Any) -> "RunbookResult":
        """Start an operation, then wait for its end."""
        return self.run(request.operation, self._begun(settings, kind, request))

    def follow(self, settings: "Settings", operation: str) -> "RunbookResult":
        """Wait for an operation that was started before."""
        return self.run(operation, self._found(settings, operation))

    def run(self, operation: str, work: Coroutine[Any, Any, "RunbookResult"]) -> "RunbookResult":
        """Wait for `work`. Ctrl-C does not stop the operation, and prints the command that follows it again."""
        try:
            return asyncio.run(work)
        except KeyboardInterrupt:
            raise Detached(f"detached; {operation} continues", next=f"quorate watch {operation}") from None

    async def _begun(self, settings: "Settings", kind: str, request: Any) -> "RunbookResult":
        async with open_operations(settings) as client:
            found = await client.begin(kind, request)
            self.fields["operation"] = found.operation
            if self.output is OutputForm.TABLE:
                back = self.here.format_advice(f"quorate watch {found.operation}")
                # The daemon has yet to admit the request, and may refuse it.
                print_text(f"{found.operation} was sent to the daemon; to follow it again: {back}")
            return await self._end(client, found, settings)

    async def _found(self, settings: "Settings", operation: str) -> "RunbookResult":
        async with open_operations(settings) as client:
            return await self._end(client, await client.find(operation), settings)

    async def _end(self, client: "OperationsClient", found: "OperationRun", settings: "Settings") -> "RunbookResult":
        with open_display(self.here, self.output, lambda: read_expected_times(settings, found.operation)) as watched:
            try:
                return await wait_for_result(client, found, self.patience_s, watched)
            except Held:
                self.fields |= {"outcome": "held", "steps": watched.steps, "where": watched.where}
                raise
            except StillRunning as error:
                self.fields["steps"] = watched.steps
                if watched.last and watched.last.awaiting:
                    error.advice = decode_advice(format_approval_command(watched.last.awaiting, found.operation))
                raise
