"""Shared parts of commands: options, the selected inventory, and output."""

import gc
import io
import json
import os
import secrets
import sys
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.advice import Advice, decode_advice
from quorate.errors import BadInput, QuorateError, Refusal
from quorate.operation_ids import format_operation_id
from quorate.text.control_characters import show_on_one_line
from worker.cli.common import completion
from worker.cli.views.terminal import prepare_for_terminal

if TYPE_CHECKING:
    from worker.cli.views.format import TextColours
    from worker.inventory_file import Settings
    from worker.runtime.wiring import Wiring


class OutputForm(StrEnum):
    TABLE = "table"
    JSON = "json"


OutputOption = Annotated[
    OutputForm,
    typer.Option(
        "--output", "-o", metavar="FORMAT", help="Print a `table` for people, or one `json` object for scripts."
    ),
]
ActorOption = Annotated[
    str,
    typer.Option(
        "--as",
        metavar="NAME",
        help="Record this name as the person who asks. The default is your user name on this machine.",
    ),
]
ClusterName = Annotated[
    str,
    typer.Argument(
        metavar="CLUSTER",
        help="This is the name of a cluster in the inventory.",
        autocompletion=completion.complete_clusters,
    ),
]
OperationId = Annotated[
    str,
    typer.Argument(
        metavar="OPERATION",
        help="This is the id of an operation, as `quorate operations ls` shows it.",
        autocompletion=completion.complete_operations,
    ),
]
StoreName = Annotated[
    str,
    typer.Option(
        "--store",
        metavar="NAME",
        help="Use this store, which has copies of the backups. The default is the primary store.",
    ),
]
MemberName = Annotated[
    str,
    typer.Argument(
        metavar="MEMBER",
        help="This is the name of a member in the inventory.",
        show_default=False,
        autocompletion=completion.complete_members,
    ),
]
WaitTimeoutOption = Annotated[
    str,
    typer.Option(
        "--wait-timeout",
        metavar="DURATION",
        help="Stop waiting after this time, such as 90s or 30m. The operation itself continues.",
    ),
]


@dataclass(slots=True)
class CliContext:
    """The global options, and the command that was typed. If `config` is None, the usual paths are searched."""

    config: Path | None = None
    context: typer.Context | None = None
    timeout_s: float = 0.0  # of `--timeout`

    def settings(self) -> "Settings":
        """The settings, for commands that use the state directory. Denied if another account owns it."""
        from worker.state.state_directory import enter_state_directory

        found = self.read()
        enter_state_directory(found.state, found.path)
        return found

    def read(self) -> "Settings":
        """The inventory alone, without the state directory."""
        from worker.inventory_file import find_inventory_path, load_settings

        path = find_inventory_path(self.config)
        try:
            with gc_disabled():
                return load_settings(path)
        except BadInput as error:
            from worker.runtime.inventory_status import describe_inventory_in_force

            if in_force := describe_inventory_in_force(path):
                raise BadInput(f"{error}\n{in_force}", next=error.next) from error
            raise

    def wiring(self, *, begins_operation: bool = False) -> "Wiring":
        from worker.runtime.wiring import Wiring

        if begins_operation:
            return Wiring(
                self.settings(), chain="cli", begins_operation=True, timeout_s=self.timeout_s, tell=print_warning
            )
        return Wiring(self.settings(), chain="cli", timeout_s=self.timeout_s)

    def format_advice(self, advice: Advice | str) -> str:
        """Format a command to run next, with the same inventory and the same `--timeout` as this one."""
        advice = decode_advice(advice) if isinstance(advice, str) else advice
        return advice.format_line(config=str(self.config.resolve()) if self.config else "", timeout_s=self.timeout_s)

    def typed(self, *add: str, verb: str = "", without: Collection[str] = ()) -> str:
        """Return the typed command followed by `add`. Options that a person has to decide on are never added."""
        from worker.cli.common.command_line import format_command_line

        assert self.context is not None, "the root command sets it"
        return format_command_line(self.context, *add, verb=verb, without=without)


def cli_context(ctx: typer.Context) -> CliContext:
    found = ctx.find_object(CliContext)
    assert found is not None, "the root command sets it"
    found.context = ctx
    return found


def get_colours() -> "TextColours":
    """Use colours on a terminal, unless NO_COLOR is set."""
    from worker.cli.views.format import TextColours

    return TextColours(sys.stdout.isatty() and "NO_COLOR" not in os.environ and os.environ.get("TERM") != "dumb")


def get_columns() -> int:
    """Return the width of the terminal; 0 if there is none, so that nothing is wrapped."""
    import shutil

    return shutil.get_terminal_size().columns if sys.stdout.isatty() else 0


def print_text(text: str = "") -> None:
    print(prepare_for_terminal(text), flush=True)


def print_warning(text: str) -> None:
    print(prepare_for_terminal(text), file=sys.stderr, flush=True)


def print_json(data: dict[str, Any]) -> None:
    """Print one object. Where the locale is not UTF-8, other characters than ASCII are escaped."""
    print_text(json.dumps(data, indent=2, ensure_ascii=(sys.stdout.encoding or "utf-8").lower() != "utf-8"))


def print_document(text: str) -> None:
    """Print signed text: into a file or a pipe byte for byte in UTF-8, and to a terminal like any other text."""
    if sys.stdout.isatty():
        print_text(text.removesuffix("\n"))
        return
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8")
    print(text, end="", flush=True)


def to_json_value(value: object) -> Any:
    """Convert dataclasses and models to JSON values."""
    from pydantic import TypeAdapter

    return TypeAdapter(type(value)).dump_python(value, mode="json")


def error_json(error: QuorateError, here: CliContext) -> dict[str, str]:
    """Build the `error` object of the JSON output."""
    return {"kind": error.kind, "message": str(error), "next": here.format_advice(error.next)}


@contextmanager
def json_errors(
    here: CliContext, output: OutputForm, fields: dict[str, Any], *, runbook: str = "", after_refusal: str = ""
) -> Iterator[dict[str, Any]]:
    """Print all promised JSON fields even after an error. The command fills in `fields` as it goes.

    Those of `runbook` are added when they are printed: loading it earlier would delay the start of the operation.
    `after_refusal` is the next command of a refusal that names none.
    """
    try:
        yield fields
    except QuorateError as error:
        if isinstance(error, Refusal) and not error.next:
            error.advice = decode_advice(after_refusal)
        if output is OutputForm.JSON:
            from quorate.runbooks import get_runbook

            promised = get_runbook(runbook).empty_result() if runbook else {}
            print_json({**promised, **fields, "error": error_json(error, here)})
            raise typer.Exit(error.exit_code) from error
        raise


@contextmanager
def gc_disabled() -> Iterator[None]:
    """Switch garbage collection off for a short command: it finds no garbage and takes a tenth of the time."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def get_actor(option: str) -> str:
    """Return the name of the requester. BadInput if it could forge a line in a plan or a record."""
    import getpass

    if show_on_one_line(option) != option:
        raise BadInput(f"--as {show_on_one_line(option)}: a name has no line breaks or control characters")
    return option or getpass.getuser()


def make_operation_id(kind: str) -> str:
    """Create an id for an operation that starts now."""
    return format_operation_id(kind, time.time_ns() // 1_000_000, secrets.randbits(80))


def parse_duration_option(text: str) -> float:
    from quorate.inventory.fields import parse_duration_s

    try:
        return parse_duration_s(float(text) if text.replace(".", "", 1).isdigit() else text)
    except ValueError as error:
        raise BadInput(f"{text!r}: {error}") from error
