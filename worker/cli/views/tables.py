"""Tables for people, as wide as the terminal. Long cells are wrapped, or each row becomes a block."""

import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence

from quorate.text.control_characters import show_on_one_line
from worker.cli.views.terminal import OWN_ESCAPE, measure_text

GAP = 2
LAST_MIN = 24  # smallest width at which the last cell is readable as text
EMPTY = {"", "-"}


def get_terminal_columns() -> int:
    """Return the width of the terminal; 0 if there is none, so that nothing is wrapped."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else 0


def format_terminal_table(rows: Iterable[Sequence[str]], indent: str = "", columns: int | None = None) -> str:
    """Format a table. The first row is the heading. `columns` defaults to the terminal's width; 0 means no limit."""
    cells = [list(map(show_on_one_line, row)) for row in rows]
    if not cells:
        return ""
    limit = get_terminal_columns() if columns is None else columns
    widths = [max(measure_text(row[n]) for row in cells) for n in range(len(cells[0]))]
    leading_width = len(indent) + sum(widths[:-1]) + GAP * (len(widths) - 1)
    if not limit or leading_width + widths[-1] <= limit:
        return "\n".join(align_row(row, widths, indent) for row in cells)
    if limit - leading_width >= LAST_MIN:
        return "\n".join(
            line for row in cells for line in wrap_last_column(row, widths, indent, limit - leading_width)
        )
    if not is_heading(cells[0]):
        return "\n".join(wrap_lines("  ".join(filter(None, row)), limit, indent) for row in cells)
    return "\n".join(render_block(cells[0], row, indent, limit) for row in cells[1:])


def align_row(row: Sequence[str], widths: Sequence[int], indent: str) -> str:
    cells = (cell + " " * (width - measure_text(cell)) for cell, width in zip(row, widths, strict=True))
    return (indent + (" " * GAP).join(cells)).rstrip()


def wrap_last_column(row: Sequence[str], widths: Sequence[int], indent: str, room: int) -> Iterator[str]:
    first, *more = wrap_lines(row[-1], room).split("\n")
    yield align_row([*row[:-1], first], [*widths[:-1], room], indent)
    yield from (align_row([*("" for _ in row[:-1]), line], [*widths[:-1], room], indent) for line in more)


def is_heading(row: Sequence[str]) -> bool:
    """Whether the row is a heading: headings are in capitals."""
    headings = [cell for cell in row if cell]
    return bool(headings) and all(cell == cell.upper() and OWN_ESCAPE not in cell for cell in headings)


def render_block(heading: Sequence[str], row: Sequence[str], indent: str, columns: int) -> str:
    """Render the first cell, and below it the other cells with their headings; empty cells are left out."""
    names = [name.lower() for name in heading[1:]]
    width = max(map(len, names), default=0)
    entries = [(name, cell) for name, cell in zip(names, row[1:], strict=True) if cell not in EMPTY]
    continuation = f"{indent}  {' ' * width}  "
    lines = [
        f"{indent}  {name:<{width}}  "
        + wrap_lines(cell, columns - len(continuation)).replace("\n", f"\n{continuation}")
        for name, cell in entries
    ]
    return "\n".join([f"{indent}{row[0]}", *(line.rstrip() for line in lines)])


def wrap_lines(text: str, columns: int, indent: str = "") -> str:
    """Wrap between words; a word that is longer than a line stays whole."""
    lines = [indent]
    for word in text.split(" "):
        longer_line = f"{lines[-1]} {word}" if lines[-1].strip() else f"{lines[-1]}{word}"
        if measure_text(longer_line) > columns and lines[-1].strip():
            lines.append(f"{indent}{word}")
        else:
            lines[-1] = longer_line
    return "\n".join(lines)
