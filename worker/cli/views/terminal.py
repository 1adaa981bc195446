"""Prepare text for a terminal: Quorate's own colours and lines pass, but no control character of anybody else.

Names of keys, reasons and the output of nodes end up in the same strings as our colours. So our own escape sequences
begin with `OWN_ESCAPE`, which others cannot know, and become real ones only after all else was made visible.
"""

import os
import re
import sys
import textwrap
from collections.abc import Callable, Iterable

lazy from rich.cells import cell_len

from quorate.advice import explain_decisions, split_comment
from quorate.text.control_characters import show_invisible, show_on_one_line

OWN_ESCAPE = f"\ue000{os.urandom(8).hex()}"
OWN_COLOUR = re.compile(rf"{OWN_ESCAPE}\[[0-9;]*m")
CLEAR_SCREEN = f"{OWN_ESCAPE}[H{OWN_ESCAPE}[2J"


def get_columns() -> int:
    """Return the width of the terminal; 0 if there is none, so that nothing is wrapped."""
    import shutil

    return shutil.get_terminal_size().columns if sys.stdout.isatty() else 0


def prepare_for_terminal(text: str) -> str:
    """Return the text as it is printed. Line feeds and tabs stay."""
    return show_invisible(text).replace("\r\n", "\n").replace("\r", "\\u000d").replace(OWN_ESCAPE, "\x1b")


def join_lines(lines: Iterable[str]) -> str:
    """Join lines that may contain the text of others; a line break inside one of them is made visible."""
    return "\n".join(map(show_on_one_line, lines))


def mark_further_lines(text: str) -> str:
    """Keep the lines of a text that quotes others, and mark all but the first, so that none passes for ours."""
    return text.rstrip("\n").replace("\n", "\n   | ")


def format_next(line: str, indent: int = 0, paint: Callable[[str], str] = str) -> str:
    """Format advice; no other place writes `next:`. A comment gets a line of its own, so that flags can be added.

    A command that needs a person's decision is shown apart, with what it means.
    """
    command, comment = split_comment(show_on_one_line(line))
    decisions = explain_decisions(command)
    label = f"{' ' * indent}{'your decision' if decisions else 'next'}: "
    remarks = (f"{' ' * (indent + len('next: '))}# {each}" for each in (comment, *decisions) if each)
    return "\n".join((label + paint(command), *remarks))


def format_error_lines(message: str, next_command: str) -> str:
    """Format an error and its next command. A quoted line is indented, so that it cannot pass for one of ours."""
    error = re.sub(r"\n(?=\S)", "\n  ", f"error: {message}")
    return f"{error}\n{format_next(next_command)}" if next_command else error


def measure_text(text: str) -> int:
    """Return the number of columns that the text takes. Colours take none, and a wide character takes two."""
    shown = OWN_COLOUR.sub("", text) if OWN_ESCAPE in text else text
    return len(shown) if shown.isascii() else cell_len(shown)  # most output need not load rich


def wrap_words(text: str, columns: int, first: str, further: str, word: str = r"\S+") -> list[str]:
    """Wrap between the matches of `word`. The first row begins with `first`, and the others with `further`.

    textwrap would count colour codes, so it gets a stand-in of the same width for each word.
    """
    words, margin = iter(re.findall(word, text)), " " * measure_text(first)
    stand_ins = re.sub(word, lambda found: "\0" * max(1, measure_text(found[0])), text)
    wrapped = textwrap.fill(
        stand_ins, max(1, columns), initial_indent=margin, subsequent_indent=further, break_long_words=False
    )
    return (first + re.sub("\0+", lambda _: next(words), wrapped.removeprefix(margin))).split("\n")
