"""Tables for people, as wide as the terminal. What does not fit is wrapped between words, or moves below its row."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate

from quorate.text.control_characters import show_on_one_line
from worker.cli.views.facts import wrap_beside
from worker.cli.views.terminal import OWN_ESCAPE, get_columns, measure_text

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
