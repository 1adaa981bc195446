"""Find the `quorate` commands that documents show, and the words in them that do not exist."""

import re
import shlex
from collections.abc import Iterator
from functools import cache
from typing import Any

from typer.main import get_command

from worker.cli.app import build_app

FENCE = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
INLINE = re.compile(r"`([^`\n]+)`")
PLACEHOLDER = re.compile(r"[A-Z][A-Z_]*$|.*…")  # such as CLUSTER, in the place of a command
SHORT = {"report": "make"}  # `quorate report OPERATION` is `quorate report make OPERATION`
ENDS = {"|", "||", "&&", ";", ">", "2>", "<"}


@cache
def root() -> Any:
    return get_command(build_app())


@cache
def every_flag() -> frozenset[str]:
    """Of all commands."""

    def flags(command: Any) -> Iterator[str]:
        yield from (spelling for each in command.params for spelling in (*each.opts, *each.secondary_opts))
        for inner in getattr(command, "commands", {}).values():
            yield from flags(inner)

    return frozenset(flags(root()))


def commands(text: str) -> Iterator[str]:
    """Each command line of a page: in code blocks, and inline between backticks."""
    for language, block in FENCE.findall(text):
        if language in {"sh", "console"}:
            for line in block.replace("\\\n", " ").splitlines():
                yield from re.findall(r"(?:^|[$;&|] )\s*(quorate(?: .*)?)$", line)
    for code in INLINE.findall(FENCE.sub("", text)):
        if re.match(r"quorate( |$)", code):
            yield code


def unknown_words(line: str) -> list[str]:
    """Commands and flags in this line that Quorate does not have."""
    try:
        words = shlex.split(line.replace("\\|", "|"), comments=True)[1:]
    except ValueError:  # an apostrophe in a placeholder
        words = line.partition("  #")[0].split()[1:]
    command, spellings, unknown = root(), {"-h", "--help"}, []
    spellings |= flags_of(command)
    values = 0
    for word in words:
        if word in ENDS or word == "--":
            break
        if values:
            values -= 1
        elif word.startswith("-"):
            name, equals, _ = word.partition("=")
            if name not in spellings:
                unknown.append(name)
            values = 0 if equals or name in switches(command) else 1
        elif below := getattr(command, "commands", None):
            known = below.get(word) or below.get(SHORT.get(command.name, ""))
            if known is None and not PLACEHOLDER.match(word):
                unknown.append(word)
            if known is None:
                break
            command = known
            spellings |= flags_of(command)
    return unknown


def flags_of(command: Any) -> set[str]:
    return {spelling for each in command.params for spelling in (*each.opts, *each.secondary_opts)}


def switches(command: Any) -> set[str]:
    """Flags without a value."""
    found = {"-h", "--help"}
    for each in (*root().params, *command.params):
        if getattr(each, "is_flag", False):
            found |= {*each.opts, *each.secondary_opts}
    return found
