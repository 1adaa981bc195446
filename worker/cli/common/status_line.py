"""The last rows of a terminal, which change in place while other lines are printed above them."""

import sys
import threading
from contextlib import suppress
from dataclasses import dataclass, field

from worker.cli.views.terminal import measure_text, prepare_for_terminal

ROW_UP, ERASE_ROW = "\x1b[A", "\r\x1b[K"


@dataclass(slots=True)
class StatusLine:
    """Whoever prints holds `lock`, and erases these rows first. Any thread may draw them again."""

    rows: int = 0  # that are on the screen
    lock: threading.RLock = field(default_factory=threading.RLock)

    @property
    def columns(self) -> int:
        """The room in a row. The last column stays empty, because some terminals begin a new row after it."""
        import shutil  # it would delay every command

        return max(1, shutil.get_terminal_size().columns - 1)

    def draw(self, *lines: str) -> None:
        """Replace the shown rows. A line that is wider than the terminal is left out."""
        fitting = [line for line in lines if line and measure_text(line) <= self.columns]
        with self.lock, suppress(OSError):  # the work continues without its terminal
            erasure = ROW_UP.join([ERASE_ROW] * self.rows)
            self.rows = len(fitting)
            sys.stdout.write(erasure + prepare_for_terminal("\n".join(fitting)))
            sys.stdout.flush()

    def erase(self) -> None:
        if self.rows:
            self.draw()


STATUS_LINE = StatusLine()  # a process has one terminal
