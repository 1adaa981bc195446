"""Render the values that a revert changes. No plan, record or JSON has them."""

import json
from collections.abc import Iterator, Sequence
from difflib import unified_diff
from itertools import islice

from quorate.kubernetes.object_content import FieldDifference
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.format import ViewStyle
from worker.service.mistakes.revert import ItemDifferences

ITEMS_SHOWN, LINES_SHOWN, LINE_CHARACTERS = 100, 40, 300
MASK = "(hidden)"


def render_differences(items: Sequence[ItemDifferences], style: ViewStyle) -> str:
    lines = ["The revert replaces the lines with - by those with +."]
    for item in items[:ITEMS_SHOWN]:
        lines.append(style.paint(show_on_one_line(item.name), "bold"))
        for each in item.differences:
            changed = list(format_difference(each, is_secret=item.is_secret))
            lines.append(f"  {show_on_one_line(each.path)}")
            lines += (f"    {show_on_one_line(shorten_line(line))}" for line in changed[:LINES_SHOWN])
            lines += [f"    {len(changed) - LINES_SHOWN} more lines are not shown."] * (len(changed) > LINES_SHOWN)
    lines += [f"The values of {len(items) - ITEMS_SHOWN} more are not shown."] * (len(items) > ITEMS_SHOWN)
    return "\n".join((*lines, "\n")) if items else ""


def format_difference(difference: FieldDifference, *, is_secret: bool) -> Iterator[str]:
    """Mask every value of a Secret, because an annotation of kubectl repeats its data."""
    values = {"-": difference.present, "+": difference.former}
    if is_secret:
        return (f"{sign} {MASK}" for sign, value in values.items() if value is not None)
    lines = islice(unified_diff(split_value(values["-"]), split_value(values["+"]), n=1, lineterm=""), 3, None)
    return ("  …" if line.startswith("@@") else f"{line[0]} {line[1:]}" for line in lines)


def split_value(value: object) -> list[str]:
    if value is None:
        return []
    if isinstance(value, bytes):
        value = value.decode(errors="backslashreplace")
    return (value if isinstance(value, str) else json.dumps(value, indent=1, ensure_ascii=False)).split("\n")


def shorten_line(line: str) -> str:
    return line if len(line) <= LINE_CHARACTERS else f"{line[:LINE_CHARACTERS]}…"
