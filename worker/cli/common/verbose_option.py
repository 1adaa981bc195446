"""`--verbose`, which every command and every group takes, so that it works at any place of a command line."""

from functools import cache
from typing import Annotated, Any

import typer

from worker.cli.common.context import CliContext

VERBOSE_HELP = "Show all details, such as each step, each node, hashes and raw errors."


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
