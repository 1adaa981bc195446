"""The screens of `--help`: a description, commands in groups, examples and options. Nothing is cut off."""

import inspect
import re
import shutil
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from worker.cli.views.help_examples import EXAMPLES, GROUPS, OPTION_GROUPS, USUAL_COMMANDS

WIDTH_MIN, WIDTH_MAX = 50, 79
TERM_WIDTH_MAX = 24  # a longer option has its text on the next line
UNGROUPED = "Commands"
SHORT_HELP_HINTS = (
    "`quorate` alone runs `status`. `quorate help COMMAND` explains one command.",
    "`quorate --help-all` lists all commands and the global options.",
)
LIBRARY_OPTION_HELP = {
    "help": "Show the help.",
    "install_completion": "Set up the completion of commands and names in your shell.",
    "show_completion": "Print the completion script, so that you can install it yourself.",
}


def measure_width() -> int:
    return max(WIDTH_MIN, min(shutil.get_terminal_size().columns - 1, WIDTH_MAX))


def render_short_help(ctx: Any) -> str:
    """Render `quorate --help`: the usual commands, on one screen of 24 lines."""
    width = measure_width()
    sections = [
        f"Usage: {ctx.command_path} [OPTIONS] {ctx.command.subcommand_metavar}",
        wrap_text(get_first_sentence(ctx.command.help), width),
        *render_command_groups(ctx.command, USUAL_COMMANDS, width),
        "\n".join(wrap_text(each, width) for each in SHORT_HELP_HINTS),
    ]
    return "\n\n".join(sections)


def render_help(ctx: Any) -> str:
    """Render the whole help of the context's command for the width of the terminal."""
    command, path = ctx.command, " ".join(ctx.command_path.split()[1:])
    width = measure_width()
    parameters = [each for each in command.get_params(ctx) if not each.hidden]
    arguments = [each for each in parameters if each.param_type_name == "argument"]
    options = [each for each in parameters if each.param_type_name == "option"]
    usage = (
        ctx.command_path,
        "[OPTIONS]",
        *map(format_argument, arguments),
        getattr(command, "subcommand_metavar", ""),
    )
    sections = [
        wrap_text(f"Usage: {' '.join(usage)}", width, further=" " * 7),
        *(wrap_text(each, width) for each in split_paragraphs(command.help)),
        *render_command_groups(command, group_commands(command, path), width),
        render_examples(EXAMPLES.get(path, ()), width),
        render_terms("Arguments", [(format_argument(each), describe_parameter(each)) for each in arguments], width),
        *render_option_groups(options, OPTION_GROUPS.get(path, {}), width),
        *(wrap_text(each, width) for each in split_paragraphs(command.epilog)),
    ]
    return "\n\n".join(filter(None, sections))


def group_commands(group: Any, path: str) -> dict[str, Sequence[str]]:
    """Return the names of all commands of a group by their headings."""
    names = [name for name, each in getattr(group, "commands", {}).items() if not each.hidden]
    headings = GROUPS.get(path, {})
    grouped = {name for each in headings.values() for name in each}
    return {**headings, UNGROUPED: [name for name in names if name not in grouped]}


def render_command_groups(group: Any, headings: Mapping[str, Sequence[str]], width: int) -> Iterator[str]:
    """List commands under their headings, each with the first sentence of its description."""
    term_width = max((len(name) for names in headings.values() for name in names), default=0)
    for heading, names in headings.items():
        rows = [(name, get_first_sentence(group.commands[name].help)) for name in names]
        yield render_terms(heading, rows, width, term_width=term_width)


def render_option_groups(options: Sequence[Any], headings: Mapping[str, Sequence[str]], width: int) -> Iterator[str]:
    """List options under their headings, and then those that have no heading."""
    rows = {max(each.opts, key=len): (format_option(each), describe_parameter(each)) for each in options}
    term_width = measure_terms(rows.values())
    for heading, flags in headings.items():
        yield render_terms(heading, [rows.pop(flag) for flag in flags], width, term_width=term_width)
    yield render_terms("Other options" if headings else "Options", list(rows.values()), width, term_width=term_width)


def measure_terms(rows: Iterable[tuple[str, str]]) -> int:
    return min(max(len(term) for term, _ in rows), TERM_WIDTH_MAX)


def render_examples(examples: Sequence[tuple[str, str]], width: int) -> str:
    """Show each example below its purpose. A long command is continued as in a shell, so that it can be pasted."""
    blocks = [
        f"{wrap_text(purpose, width, first='  # ', further='  # ')}\n{wrap_command(command, width)}"
        for purpose, command in examples
    ]
    return "Examples:\n" + "\n\n".join(blocks) if blocks else ""


def wrap_command(command: str, width: int) -> str:
    """Break a command line only in front of an option."""
    first, *options = re.split(r" (?=--)", command)
    lines = [f"  {first}"]
    for option in options:
        if len(f"{lines[-1]} {option} \\") > width:
            lines.append(f"      {option}")
        else:
            lines[-1] += f" {option}"
    return " \\\n".join(lines)


def render_terms(heading: str, rows: Sequence[tuple[str, str]], width: int, *, term_width: int = 0) -> str:
    """Show names beside their texts; "" if there are none."""
    if not rows:
        return ""
    term_width = term_width or measure_terms(rows)
    indent, lines = " " * (term_width + 4), [f"{heading}:"]
    for term, text in rows:
        fits = len(term) <= term_width
        lines += [] if fits else [f"  {term}"]
        lines.append(wrap_text(text, width, first=f"  {term}".ljust(len(indent)) if fits else indent, further=indent))
    return "\n".join(lines)


def format_argument(argument: Any) -> str:
    name = str(argument.metavar or argument.name.upper())
    return name if argument.required or "[" in name else f"[{name}]"


def format_option(option: Any) -> str:
    spellings = ", ".join(sorted((*option.opts, *option.secondary_opts), key=len))
    return spellings if option.is_flag else f"{spellings} {option.metavar or option.name.upper()}"


def describe_parameter(parameter: Any) -> str:
    """Return the help of an argument or option, with a sentence about its default."""
    sentences = [LIBRARY_OPTION_HELP.get(parameter.name) or parameter.help or ""]
    if parameter.required and parameter.param_type_name == "option":
        sentences.append("This option is required.")
    elif parameter.default and parameter.show_default and not getattr(parameter, "is_flag", False):
        sentences.append(f"The default is {parameter.default}.")
    return " ".join(sentences)


def get_first_sentence(text: str | None) -> str:
    return re.split(r"(?<=\.) ", next(iter(split_paragraphs(text)), ""))[0]


def split_paragraphs(text: str | None) -> Iterable[str]:
    return [" ".join(each.split()) for each in inspect.cleandoc(text or "").split("\n\n") if each.strip()]


def wrap_text(text: str, width: int, *, first: str = "", further: str = "") -> str:
    """Wrap at spaces only: a flag that is broken at its hyphen cannot be copied."""
    return textwrap.fill(
        text, width, initial_indent=first, subsequent_indent=further, break_on_hyphens=False, break_long_words=False
    )
