"""The classes of all commands and groups. Each has Quorate's help screen, and takes `--verbose`."""

from functools import cache
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup

from worker.cli.common.context import CliContext
from worker.cli.views.help_screen import render_help, render_short_help

VERBOSE_HELP = "Show all details, such as each step, each node, hashes and raw messages."


def note_verbose(ctx: typer.Context, is_given: bool) -> None:
    if is_given and (cli := ctx.find_object(CliContext)):
        cli.is_verbose = True


@cache
def build_verbose_option() -> Any:
    """Build the option. No command gets its value: views read `ViewStyle.is_verbose`."""
    app = typer.Typer(add_completion=False)

    @app.command()
    def declare(
        verbose: Annotated[bool, typer.Option("--verbose", callback=note_verbose, help=VERBOSE_HELP)] = False,
    ) -> None:
        """Typer builds options only from the signature of a command."""

    (option,) = typer.main.get_command(app).params
    option.expose_value = False
    return option


class HelpCommand(TyperCommand):
    """A command with Quorate's help screen and `--verbose`."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.params.append(build_verbose_option())

    def format_help(self, ctx: Any, formatter: Any) -> None:
        formatter.write(render_help(ctx))


class HelpGroup(TyperGroup):
    """A group of commands with Quorate's help screen and `--verbose`."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.params.append(build_verbose_option())

    def format_help(self, ctx: Any, formatter: Any) -> None:
        formatter.write(render_help(ctx) if ctx.parent else render_short_help(ctx))


def install_help_screens(app: typer.Typer) -> None:
    """Give the help screen to every command below `app`. A group with a class of its own derives from HelpGroup."""
    if not (isinstance(app.info.cls, type) and issubclass(app.info.cls, HelpGroup)):
        app.info.cls = HelpGroup
    for command in app.registered_commands:
        command.cls = HelpCommand
    for group in app.registered_groups:
        if group.typer_instance:
            install_help_screens(group.typer_instance)
