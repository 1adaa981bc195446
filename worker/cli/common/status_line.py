"""The last rows of a terminal, which change in place while other lines are printed above them."""

import sys
from contextlib import suppress
from dataclasses import dataclass

from worker.cli.common.output import get_columns
from worker.cli.views.terminal import measure_text, prepare_for_terminal

ROW_UP, ERASE_BELOW = "\x1b[A", "\r\x1b[J"


@dataclass(slots=True)
class StatusLine:
    """Call `erase` before anything else is printed."""

    rows: int = 0  # that are on the screen

    @property
    def columns(self) -> int:
        """The room in a row. The last column stays empty, because some terminals begin a new row after it."""
        return max(1, get_columns() - 1)

    def draw(self, *lines: str) -> None:
        """Replace the shown rows. A line that is wider than the terminal is left out."""
        fitting = [line for line in lines if line and measure_text(line) <= self.columns]
        erasure = ROW_UP * (self.rows - 1) + ERASE_BELOW if self.rows else ""
        self.rows = len(fitting)
        with suppress(OSError):  # the work continues without its terminal
            sys.stdout.write(erasure + prepare_for_terminal("\n".join(fitting)))
            sys.stdout.flush()

    def erase(self) -> None:
        self.draw()
