"""Print text, warnings and JSON, and ask the terminal for its width and colours."""

import io
import json
import os
import sys
from enum import StrEnum
from typing import Any

from worker.cli.common.status_line import STATUS_LINE
from worker.cli.views.format import TextColours
from worker.cli.views.terminal import prepare_for_terminal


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
