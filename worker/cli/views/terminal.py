"""Lay out text for a terminal: colours, wrapping, facts and tables. What a user has written stays text."""

import os
import re
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
lazy import shutil

lazy from rich.cells import cell_len

from quorate.common.advice import Advice, AdviceFormat, explain_decisions, split_comment
from quorate.common.control_characters import show_invisible, show_on_one_line

# Prepare text for a terminal: Quorate's own colours and lines pass, but no control character of anybody else.
#
# Names of keys, reasons and the output of nodes end up in the same strings as our colours. So our own escape
# sequences begin with `OWN_ESCAPE`, which others cannot know, and become real ones only after all else was made
# visible.

OWN_ESCAPE = f"\ue000{os.urandom(8).hex()}"
OWN_COLOUR = re.compile(rf"{OWN_ESCAPE}\[[0-9;]*m")
CLEAR_SCREEN = f"{OWN_ESCAPE}[H{OWN_ESCAPE}[2J"


def get_columns() -> int:
    """Return the width of the terminal; 0 if there is none, so that nothing is wrapped."""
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


def format_error_lines(message: str, next_command: str, *, label: str = "error: ") -> str:
    """Format an error and its next command. A quoted line is indented, so that it cannot pass for one of ours."""
    error = re.sub(r"\n(?=\S)", "\n  ", f"{label}{message}")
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


# Colours, the style of a terminal, and wrapped text for all views.

COLOURS = {"red": 31, "green": 32, "yellow": 33, "cyan": 36, "bold": 1, "dim": 2}


@dataclass(frozen=True, slots=True)
class TextColours:
    """Optional colours. A word always says the same, so nothing is lost without them."""

    on: bool = False

    def __call__(self, text: str, colour: str) -> str:
        return f"{OWN_ESCAPE}[{COLOURS[colour]}m{text}{OWN_ESCAPE}[0m" if self.on and text else text

    def colour_state(self, word: str) -> str:
        good, bad = (
            {"OK", "ok", "active", "done", "verified", "restored", "thawed", "tidied", "laid", "maintained"}
            | {"rotated", "scaled", "migrated", "updated", "upgraded", "configured", "started", "good"},
            {"FAIL", "failed", "held", "silent", "not serving"},
        )
        colour = "green" if word in good else "red" if word in bad else "cyan" if word == "NOTE" else "yellow"
        return self(word, colour)


@dataclass(frozen=True, slots=True)
class ViewStyle:
    """How a view writes: its advice, its colours, and its width. With 0 columns nothing is wrapped."""

    format_advice: AdviceFormat = str
    paint: TextColours = field(default_factory=TextColours)
    columns: int = 0
    console_url: str = ""
    is_verbose: bool = False  # show all details, and not only what decides

    def format_next(self, advice: Advice, indent: int) -> str:
        return format_next(self.format_advice(advice), indent, lambda command: self.paint(command, "bold"))


def wrap_text(text: str, columns: int, into: str = "   ") -> str:
    """Wrap text; further lines begin with `into`. With 0 columns the text is not wrapped."""
    if not columns or measure_text(text) <= columns:
        return text
    indent = text[: len(text) - len(text.lstrip())]
    return "\n".join(wrap_words(" ".join(text.split()), columns, indent, into))


# Facts as two columns: a label, and a text that is wrapped beside it.

LABEL_WIDTH_MAX = 12  # a longer label has a line of its own
QUANTITY = r"\d (?:s|min|h|d|[KMGT]iB)\b"  # a number stays in the row of its unit


def measure_labels(labels: Iterable[str]) -> int:
    return max((width for width in map(measure_text, labels) if width <= LABEL_WIDTH_MAX), default=0)


def format_fact(
    label: str, lines: Iterable[str], *, label_width: int, columns: int, commands: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the rows of one fact. Its lines may quote others; `commands` in them are never broken."""
    if measure_text(label) > label_width:
        yield f"  {label}:"
        label = ""
    for line in lines:
        first = f"  {label}{' ' * (label_width - measure_text(label))}  "
        yield from wrap_beside(first, line, columns, " " * (label_width + 6), commands)
        label = ""


def wrap_beside(first: str, text: str, columns: int, further: str, commands: Sequence[str] = ()) -> list[str]:
    """Wrap a text that follows `first`. A command in backticks or among `commands` stays whole, to be copied."""
    text = show_on_one_line(text)
    if not columns or measure_text(first + text) <= columns:
        return [first + text]
    whole = "|".join((*(re.escape(each) for each in commands if each), "`[^`]*`", QUANTITY, r"\S"))
    return wrap_words(text, columns, first, further, rf"(?:{whole})+")


# Tables for people, as wide as the terminal. What does not fit is wrapped between words, or moves below its row.

GAP = 2
LAST_MIN = 24  # smallest width at which the last cell is readable as text
EMPTY = {"", "-"}


def format_table(rows: Iterable[Sequence[str]], indent: str = "", columns: int | None = None) -> str:
    """Format a table, which may begin with a heading. `columns` defaults to the terminal's width; 0 is no limit."""
    cells = [list(map(show_on_one_line, row)) for row in rows]
    if not cells:
        return ""
    limit = get_columns() if columns is None else columns
    widths = [max(map(measure_text, column)) for column in zip(*cells, strict=True)]
    ends = [len(indent) + each - GAP for each in accumulate(width + GAP for width in widths)]
    if not limit or ends[-1] <= limit:
        return "\n".join(align_row(row, widths, indent) for row in cells)
    last_start = ends[-1] - widths[-1]
    longest_word = max(measure_text(word) for row in cells for word in row[-1].split(" "))
    if limit - last_start >= max(LAST_MIN, longest_word):
        return "\n".join(
            line.rstrip()
            for row in cells
            for line in wrap_beside(pad_cells(row[:-1], widths, indent), row[-1], limit, " " * last_start)
        )
    return "\n".join(fold_rows(cells, widths[: max(1, sum(end <= limit for end in ends))], indent, limit))


def pad_cells(cells: Sequence[str], widths: Sequence[int], indent: str) -> str:
    return indent + "".join(
        cell + " " * (width + GAP - measure_text(cell)) for cell, width in zip(cells, widths, strict=False)
    )


def align_row(row: Sequence[str], widths: Sequence[int], indent: str) -> str:
    return pad_cells(row, widths, indent).rstrip()


def fold_rows(rows: Sequence[Sequence[str]], widths: Sequence[int], indent: str, columns: int) -> Iterator[str]:
    """Align the columns that `widths` has. The other cells follow below their row, each after its heading."""
    count, margin, has_heading = len(widths), f"{indent}    ", is_heading(rows[0])
    labels = [f"{name.lower()}: " if name and has_heading else "" for name in rows[0][count:]]
    for number, row in enumerate(rows):
        yield align_row(row, widths, indent)
        facts = [label + cell for label, cell in zip(labels, row[count:], strict=True) if cell not in EMPTY]
        if facts and (number or not has_heading):
            unbroken = [each for each in facts if measure_text(f"{margin}{each};") <= columns]
            yield from wrap_beside(margin, "; ".join(facts), columns, margin, unbroken)


def is_heading(row: Sequence[str]) -> bool:
    """Whether the row is a heading: headings are in capitals."""
    headings = [cell for cell in row if cell]
    return bool(headings) and all(cell == cell.upper() and OWN_ESCAPE not in cell for cell in headings)
