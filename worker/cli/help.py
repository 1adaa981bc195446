"""`quorate help`: print the help of a command, as `--help` does."""

from typing import Annotated, Any
lazy from difflib import get_close_matches

import typer

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from worker.cli.common import options
from worker.cli.common.output import print_text

CommandWords = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[COMMAND]...",
        help="Name the command, such as `restore` or `snapshots ls`. Without it, the usual commands are listed.",
        autocompletion=options.complete_commands,
    ),
]


def show_help(ctx: typer.Context, words: CommandWords = None) -> int:
    """Show the help of a command, with examples."""
    context: Any = ctx.find_root()
    for word in words or ():
        commands = getattr(context.command, "commands", {})
        if word not in commands:
            raise build_unknown_command_error(context.command_path, word, list(commands))
        context = typer.Context(commands[word], info_name=word, parent=context)
    print_text(context.get_help())
    return 0


def build_unknown_command_error(group: str, word: str, commands: list[str]) -> BadInput:
    similar = get_close_matches(word, commands, 1)
    suggestion = f"; did you mean `{similar[0]}`?" if similar else ""
    return BadInput(
        f"`{group}` has no command {word!r}{suggestion}",
        next=advise("help", *group.split()[1:], *similar),
    )
