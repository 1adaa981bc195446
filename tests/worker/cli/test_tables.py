"""Tables fit into a terminal of 80 columns without a word that is broken."""

import pytest

from worker.cli.views.terminal import TextColours, format_table, measure_text, prepare_for_terminal

STATUS = [
    ["CLUSTER", "STATE", "QUORUM", "NEWEST BACKUP", "RPO", "RPO NOW", "PROVED", "LAST DRILL", "RUNNING"],
    ["journey", "OK", "holds, 3 of 3 answer", "12 min ago", "1 h", "at most 12 min", "-", "never", "-"],
    ["other", "FAIL", "LOST, 1 of 3 answer", "none", "-", "-", "-", "-", "restore-01M8MTEGPE1PQFFZBR1VV98APX"],
]
CHECKS = [
    ["OK", "temporal", "binary", "/usr/local/bin/temporal"],
    [
        "FAIL",
        "state",
        "/var/lib/quorate/state",
        "a few words that say why this is not as it should be, and since when",
    ],
]


def test_table_that_fits_is_aligned() -> None:
    assert format_table([["A", "B"], ["xx", "1"]], columns=80) == "A   B\nxx  1"


def test_columns_that_do_not_fit_move_below_their_row_without_empty_cells() -> None:
    assert format_table(STATUS, columns=80).splitlines() == [
        "CLUSTER  STATE  QUORUM                NEWEST BACKUP  RPO  RPO NOW         PROVED",
        "journey  OK     holds, 3 of 3 answer  12 min ago     1 h  at most 12 min  -",
        "    last drill: never",
        "other    FAIL   LOST, 1 of 3 answer   none           -    -               -",
        "    running: restore-01M8MTEGPE1PQFFZBR1VV98APX",
    ]


def test_long_last_table_cell_is_wrapped() -> None:
    first, second, *more = format_table(CHECKS, columns=80).splitlines()
    at = first.index("/usr/local")
    assert second.index("a few words") == at
    assert more
    assert all(line.startswith(" " * at) for line in more)


@pytest.mark.parametrize("rows", [STATUS, CHECKS])
@pytest.mark.parametrize("columns", [60, 80, 100])
def test_table_lines_fit_terminal_without_broken_words(rows: list[list[str]], columns: int) -> None:
    colour = TextColours(on=True)
    painted = [[colour(cell, "red") if cell in {"OK", "FAIL"} else cell for cell in row] for row in rows]
    text = format_table(painted, columns=columns)
    assert max(map(measure_text, text.splitlines())) <= columns
    cells = {cell for row in rows[1:] for cell in row} - {"-"}
    assert {word for cell in cells for word in cell.split()} <= {
        word.removesuffix(";")
        for line in prepare_for_terminal(text).splitlines()
        for word in line.replace("\x1b[31m", "").replace("\x1b[0m", "").split()
    }


def test_table_without_terminal_is_not_wrapped() -> None:
    assert len(format_table(STATUS).splitlines()) == len(STATUS)
