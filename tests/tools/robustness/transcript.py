"""All that happened in a run, in its order. A failed run prints it."""

import json
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

ANSWER_MAX = 5000
UNIMPORTANT = {
    "hosts",
    "audit",
    "drills",
    "labels",
    "age",
    "differences",
    "titles",
    "clock",
    "probed",
    "shares",
    "store",
    "estimate",
}


@dataclass(slots=True)
class Transcript:
    began_at: float = field(default_factory=time.monotonic)
    lines: list[str] = field(default_factory=list)

    def add_line(self, text: str) -> None:
        self.lines.append(f"{time.monotonic() - self.began_at:6.1f} s  {text}")

    def add_command(self, command: str, exit_code: int, answer: Mapping[str, Any]) -> None:
        self.add_line(f"$ {command}  # exit {exit_code}\n          {json.dumps(shorten_answer(answer))[:ANSWER_MAX]}")


def shorten_answer(value: Any) -> Any:
    """Drop empty fields and what went well, and put the error first."""
    if isinstance(value, list):
        return [shorten_answer(each) for each in value if not (isinstance(each, dict) and is_routine(each))]
    if isinstance(value, dict):
        names = sorted(value.keys() - UNIMPORTANT, key=lambda name: (name not in {"outcome", "error"}, name))
        return {name: short for name in names if (short := shorten_answer(value[name])) not in (None, "", [], {})}
    return value


def is_routine(item: Mapping[str, Any]) -> bool:
    """Tell whether it is a step of a plan, a step that is done, or a check that has passed."""
    return "expected_s" in item or item.get("state") == "done" or item.get("passed") is True
