"""The context of a command: the root options, the selected inventory, the typed command, and its answer."""

import shlex
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import typer
lazy from typer import Context
lazy from typer.core import TyperArgument, TyperOption

from quorate.common.advice import NO_ADVICE, PROGRAM, Advice
from quorate.common.errors import QuorateError, Refusal
from quorate.runbooks.table import RUNBOOKS
from worker.cli.common.options import MOMENT_PARAMETERS, find_offered_revision
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text, print_warning
from worker.cli.views.terminal import ViewStyle, get_columns
from worker.service.answer import Answer, build_error_answer, convert_field
from worker.service.operations.sandbox_advice import complete_advice
from worker.service.settings import open_settings, read_settings
lazy from worker.runtime.daemon_status import find_owning_unit
lazy from worker.runtime.store_wiring import CLI_CHAIN, StoreWiring
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.installation_advice import fit_to_installation

if TYPE_CHECKING:
    from activities.engine.store_group import StoreProbe
    from quorate.inventory.stores import Store
    from worker.inventory_file import Settings


STORE_READERS = (
    *((each.name,) for each in RUNBOOKS if "--store" in (each.console_flags or ())),
    ("plan", "restore"),
    ("changes",),
)


@dataclass(slots=True)
class CliContext:
    """The global options, and the command that was typed. If `config` is None, the usual paths are searched."""

    config: Path | None = None
    context: typer.Context | None = None
    timeout_s: float = 0.0  # of `--timeout`
    is_verbose: bool = False
    settings: Settings | None = None  # once the command has read them
    is_inventory_valid: bool = False  # although it is not read yet; advice reads it if that is needed
    store_probes: dict[str, tuple[Store, StoreProbe]] = field(default_factory=dict)  # shared by its wirings
    output: OutputForm = OutputForm.TABLE
    draft: Answer = field(default_factory=Answer)  # of `open_answer`

    @property
    def is_json(self) -> bool:
        return self.output is OutputForm.JSON

    @contextmanager
    def open_answer[T: Answer](
        self, kind: type[T], /, *, after_refusal: Advice = NO_ADVICE, **known: Any
    ) -> Iterator[T]:
        """Yield the empty answer, which the command may fill in. After an error, scripts get it with that error.

        `after_refusal` is the next command of a refusal that names none.
        """
        self.draft = draft = kind.build_empty(**known)
        try:
            yield draft
        except QuorateError as error:
            if isinstance(error, Refusal) and not error.advice:
                error.advice = after_refusal
            if self.is_json:
                draft.update(error=build_error_answer(error))
                print_json(draft.to_json(self.format_advice))
                raise typer.Exit(error.exit_code) from error
            raise

    def print_answer(
        self, answer: Answer | Callable[[], Answer | dict[str, Any]], render: Callable[[], str | None]
    ) -> None:
        """Print the answer for scripts, or else its text. A function builds the answer only if it is printed."""
        if self.is_json:
            print_json(convert_field(answer if isinstance(answer, Answer) else answer(), self.format_advice))
        self.show_text(render)

    def show_text(self, render: Callable[[], str | None]) -> None:
        """Print a text that only people get, if there is one."""
        if not self.is_json and (text := render()) is not None:
            print_text(text)

    def open_settings(self) -> Settings:
        """The settings, for commands that use the state directory. Denied if another account owns it."""
        self.settings = open_settings(self.config)
        return self.settings

    def read_settings(self) -> Settings:
        """The inventory alone, without the state directory."""
        self.settings = read_settings(self.config)
        return self.settings

    def build_store_wiring(self) -> StoreWiring:
        return StoreWiring(self.open_settings(), CLI_CHAIN)

    def build_wiring(self, *, begins_operation: bool = False, settings: Settings | None = None) -> Wiring:
        if begins_operation:
            return Wiring(
                settings or self.open_settings(),
                chain="cli",
                begins_operation=True,
                timeout_s=self.timeout_s,
                report_progress=print_warning,
                store_probes=self.store_probes,
            )
        return Wiring(
            settings or self.open_settings(), chain="cli", timeout_s=self.timeout_s, store_probes=self.store_probes
        )

    def format_advice(self, advice: Advice) -> str:
        """Format a command to run next, with the same inventory, store and `--timeout` as this one.

        If it needs a sandbox that the inventory lacks, it gets `--on-member`. If it offers another moment, it
        becomes the typed command with that revision.
        """
        if (revision := find_offered_revision(advice)) and self.context and "at" in self.context.params:
            typed = self.rebuild_command("--revision", revision, without=MOMENT_PARAMETERS)
            advice = typed.with_comment(advice.comment)
        if (self.settings or self.is_inventory_valid) and self.context:
            advice = complete_advice(
                advice, lambda: (self.settings or self.read_settings()).inventory, self.rebuild_command()
            )
        if (settings := self.settings) and self.context:
            name = self.context.params.get("actor_option") or ""
            advice = fit_to_installation(advice, settings.inventory, lambda: find_owning_unit(settings), name)
        if self.context and self.context.info_name != "init" and (store := self.context.params.get("store")):
            advice = keep_store(advice, store)
        return advice.format_line(config=str(self.config.resolve()) if self.config else "", timeout_s=self.timeout_s)

    @property
    def console_url(self) -> str:
        return self.settings.console_url if self.settings else ""

    @property
    def style(self) -> ViewStyle:
        """How views write for this command's terminal."""
        return ViewStyle(self.format_advice, get_colours(), get_columns(), self.console_url, self.is_verbose)

    def rebuild_command(self, *add: str, verb: str = "", without: Collection[str] = ()) -> Advice:
        """Return the typed command followed by `add`. A confirmation holds only for the typed one."""
        assert self.context is not None, "the root command sets it"
        return rebuild_command_line(self.context, *add, verb=verb, without=("confirm", *without))


def keep_store(advice: Advice, store: str) -> Advice:
    """Add `--store` to a command that reads a store. One without arguments names no cluster, and stays as it is."""
    words = advice.words[1:] if advice.runs_quorate else ()
    reads_store = any(words[: len(each)] == each and len(words) > len(each) for each in STORE_READERS)
    return advice.with_arguments("--store", store) if reads_store and "--store" not in advice.arguments else advice


def get_cli_context(ctx: typer.Context, output: OutputForm | None = None) -> CliContext:
    cli = ctx.find_object(CliContext)
    assert cli is not None, "the root command sets it"
    cli.context, cli.output = ctx, output or cli.output
    return cli


# Rebuild the command line that was typed, quoted so that a shell reads the same words.

if TYPE_CHECKING:
    Parameter = TyperArgument | TyperOption

FROM_COMMAND_LINE = "COMMANDLINE"


def rebuild_command_line(context: Context, *add: str, verb: str = "", without: Collection[str] = ()) -> Advice:
    """Return the typed command followed by `add`. `verb` replaces the command, `without` names parameters to drop."""
    command = verb.split() or context.command_path.split()[1:]
    parameters = cast("list[Parameter]", context.command.get_params(context))
    given_parameters = [
        each
        for each in parameters
        if each.expose_value and is_given(context, each.name or "") and each.name not in without
    ]
    given_arguments = [each for each in given_parameters if each.param_type_name == "argument"]
    arguments = [word for each in given_arguments if not is_trailing(each) for word in list_values(context, each)]
    trailing = [word for each in given_arguments if is_trailing(each) for word in ("--", *list_values(context, each))]
    options = [
        word for each in given_parameters if each.param_type_name == "option" for word in format_option(context, each)
    ]
    return Advice(shlex.join((PROGRAM, *command)), (*arguments, *options, *add, *trailing))


def is_trailing(argument: Parameter) -> bool:
    """Tell whether an argument is another program's command line, which follows `--`."""
    return (argument.metavar or "").startswith("-- ")


def is_given(context: Context, name: str) -> bool:
    source = context.get_parameter_source(name)
    return source is not None and source.name == FROM_COMMAND_LINE


def format_option(context: Context, parameter: Parameter) -> Iterator[str]:
    """Yield the option's long name once for each value; a switch has no value."""
    name = max(parameter.opts, key=len)
    if getattr(parameter, "is_flag", False):
        yield name if context.params[parameter.name or ""] else max(parameter.secondary_opts, key=len)
        return
    for value in list_values(context, parameter):
        yield from (name, value)


def list_values(context: Context, parameter: Parameter) -> tuple[str, ...]:
    value: Any = context.params[parameter.name or ""]
    values = value if isinstance(value, list | tuple) else (value,)
    return tuple(str(item) for item in values)
