"""How the story is told: chapters, facts, checks."""

import sys
import textwrap
import time
from dataclasses import dataclass, field

WIDTH = 110
PROGRESS_INTERVAL_S = 45


class StoryError(Exception):
    """The story cannot go on, or a check found something else than it expected."""


@dataclass(slots=True)
class Teller:
    """Counts chapters and checks, and keeps the time."""

    began: float = field(default_factory=time.monotonic)
    chapters: int = 0
    checks: int = 0
    last_progress_s: float = 0.0

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self.began

    def begin_chapter(self, title: str, why: str) -> None:
        self.chapters += 1
        heading = f"{self.chapters}. {title}"
        print(f"\n{format_bold(heading)}  [{self.elapsed_s:.0f} s]\n{wrap_text(why)}", flush=True)

    def show_fact(self, text: str) -> None:
        # One write, because the lab's threads report at the same time.
        print("".join(f"  {line}\n" for line in text.splitlines()), end="", flush=True)

    def show_progress(self, line: str) -> None:
        """Show what the lab begins to make. Of its indented details, show only that it still works."""
        if not line.startswith(" "):
            self.show_fact(line)
        elif self.elapsed_s - self.last_progress_s >= PROGRESS_INTERVAL_S:
            self.show_fact(f"lab: still working after {self.elapsed_s:.0f} s")
        else:
            return
        self.last_progress_s = self.elapsed_s

    def check_equal(self, what: str, expected: object, found: object) -> None:
        if expected != found:
            raise StoryError(f"{what}: expected {expected}, found {found}")
        self.show_passed(what, found)

    def check_above(self, what: str, floor: int, found: int) -> None:
        if found <= floor:
            raise StoryError(f"{what}: expected more than {floor}, found {found}")
        self.show_passed(what, f"{found} > {floor}")

    def show_passed(self, what: str, found: object) -> None:
        self.checks += 1
        print(f"  {format_green('ok')}  {what}: {found}", flush=True)


def wrap_text(text: str) -> str:
    return textwrap.fill(text, WIDTH, initial_indent="  ", subsequent_indent="  ")


def format_bold(text: str) -> str:
    return f"\x1b[1m{text}\x1b[0m" if sys.stdout.isatty() else text


def format_green(text: str) -> str:
    return f"\x1b[32m{text}\x1b[0m" if sys.stdout.isatty() else text
