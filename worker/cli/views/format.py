"""Colours, the style of a terminal, and wrapped text for all views."""

from dataclasses import dataclass, field

from quorate.advice import Advice, AdviceFormat
from worker.cli.views.terminal import OWN_ESCAPE, format_next, measure_text, wrap_words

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
