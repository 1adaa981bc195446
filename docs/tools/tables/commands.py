"""The tables of commands and options, from the definitions of the command line."""

import re
from collections.abc import Iterable, Iterator
from typing import Any

from typer.main import get_command

from docs.tools.tables.markdown import REFERENCE, format_table
from worker.cli.app import build_app
from worker.cli.views.help_screen import (
    describe_parameter,
    format_option,
    get_first_sentence,
    group_commands,
)

PAGE = REFERENCE / "cli.md"
SHARED_FLAGS = ("--config", "--timeout", "--verbose", "--output", "--dry-run", "--confirm", "--as", "--wait-timeout")
COMMANDS_WITH_OPTION_TABLE = ("undelete", "revert")


def build_command_tables() -> dict[str, str]:
    root: Any = get_command(build_app())
    options = index_options(root.commands["restore"]) | index_options(root)
    tables = {
        "commands": "\n\n".join(format_groups(root)),
        "shared options": format_options(options[flag] for flag in SHARED_FLAGS),
    }
    for name in COMMANDS_WITH_OPTION_TABLE:
        own = (each for flag, each in index_options(root.commands[name]).items() if flag not in SHARED_FLAGS)
        tables[f"options of {name}"] = format_options(own)
    return tables


def format_groups(root: Any) -> Iterator[str]:
    """Yield a table for each group of the help. Each row links to the section of its command."""
    anchors = {
        command: heading.replace(",", "").replace(" ", "-")
        for heading in re.findall(r"^### (.+)$", PAGE.read_text(), re.MULTILINE)
        for command in list_named_commands(heading)
    }
    for group, names in group_commands(root, "").items():
        rows = []
        for name in names:
            for words, command in walk_commands(f"quorate {name}", root.commands[name]):
                if words not in anchors:
                    raise ValueError(f"add the section `### {words}` to the page")
                rows.append((f"[`{words}`](#{anchors[words]})", get_first_sentence(command.help)))
        if rows:
            yield format_table((group.lower(), "what it does"), rows)


def walk_commands(words: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yield a command with its words, or else each command of a group. A hidden one is the group's default."""
    if not hasattr(command, "commands"):
        yield words, command
        return
    for name, inner in command.commands.items():
        yield from walk_commands(words if inner.hidden else f"{words} {name}", inner)


def list_named_commands(heading: str) -> list[str]:
    """`quorate keys new, rotate` names `quorate keys new` and `quorate keys rotate`."""
    if not heading.startswith("quorate "):
        return []
    first, *others = heading.split(", ")
    same = ["quorate"] if first == "quorate status" else []
    return [first, *same, *(f"{first.rpartition(' ')[0]} {other}" for other in others)]


def index_options(command: Any) -> dict[str, Any]:
    """Return the visible options of a command by their longest flag."""
    options = (each for each in command.params if each.param_type_name == "option" and not each.hidden)
    return {max(each.opts, key=len): each for each in options}


def format_options(options: Iterable[Any]) -> str:
    rows = ((f"`{format_option(each)}`", describe_parameter(each)) for each in options)
    return format_table(("option", "what it does"), rows)
