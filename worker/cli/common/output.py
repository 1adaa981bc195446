"""Print text, warnings and JSON, and ask the terminal for its width and colours."""

import io
import json
import os
import sys
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any
lazy import shutil

from worker.cli.views.terminal import TextColours, measure_text, prepare_for_terminal


class OutputForm(StrEnum):
    TABLE = "table"
    JSON = "json"


def can_redraw() -> bool:
    """Tell whether the output is a terminal that understands escape sequences."""
    return sys.stdout.isatty() and os.environ.get("TERM") not in {"dumb", "unknown"}


def get_colours() -> TextColours:
    """Use colours on a terminal, unless NO_COLOR is set."""
    return TextColours(can_redraw() and "NO_COLOR" not in os.environ)


def print_text(text: str = "") -> None:
    with STATUS_LINE.lock:
        STATUS_LINE.erase()
        print(prepare_for_terminal(text), flush=True)


def print_warning(text: str, *, end: str = "\n") -> None:
    with STATUS_LINE.lock:
        STATUS_LINE.erase()
        print(prepare_for_terminal(text), end=end, file=sys.stderr, flush=True)


def print_json(data: dict[str, Any]) -> None:
    """Print one object. Where the locale is not UTF-8, other characters than ASCII are escaped."""
    print_text(json.dumps(data, indent=2, ensure_ascii=(sys.stdout.encoding or "utf-8").lower() != "utf-8"))


def print_document(text: str) -> None:
    """Print signed text: into a file or a pipe byte for byte in UTF-8, and to a terminal like any other text."""
    if sys.stdout.isatty():
        print_text(text.removesuffix("\n"))
        return
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8")
    print(text, end="", flush=True)


# The last rows of a terminal, which change in place while other lines are printed above them.

ROW_UP, ERASE_ROW = "\x1b[A", "\r\x1b[K"


@dataclass(slots=True)
class StatusLine:
    """Whoever prints holds `lock`, and erases these rows first. Any thread may draw them again."""

    rows: int = 0  # that are on the screen
    lock: threading.RLock = field(default_factory=threading.RLock)

    @property
    def columns(self) -> int:
        """The room in a row. The last column stays empty, because some terminals begin a new row after it."""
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
