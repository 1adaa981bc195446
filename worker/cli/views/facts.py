"""Facts as two columns: a label, and a text that is wrapped beside it."""

import re
from collections.abc import Iterable, Iterator, Sequence

from quorate.text.control_characters import show_on_one_line
from worker.cli.views.terminal import measure_text, wrap_words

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
