"""Puts screens into pages. A page asks for one with a comment above a code block: `<!-- screen: NAME -->`."""

import re
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

ROOT = Path(__file__).resolve().parents[3]
SCREEN_BLOCK = re.compile(r"^(<!-- screen: (\S+) -->\n```\w*\n).*?^```$", re.MULTILINE | re.DOTALL)


def list_pages() -> list[Path]:
    return [
        ROOT / "README.md",
        *sorted(page for folder in ("docs", "runbooks") for page in (ROOT / folder).rglob("*.md")),
    ]


def insert_screens(page: str, screens: Mapping[str, str]) -> str:
    return SCREEN_BLOCK.sub(lambda found: f"{found[1]}{screens[found[2]].rstrip()}\n```", page)


def excerpt_screen(screen: str, patterns: Sequence[str]) -> str:
    """Keep the command and the lines that match a pattern."""
    command, *lines = screen.splitlines()
    if unmatched := [pattern for pattern in patterns if not any(re.search(pattern, line) for line in lines)]:
        raise ValueError(f"no line of `{command}` matches {unmatched}")
    return "\n".join([command, *(line for line in lines if any(re.search(pattern, line) for pattern in patterns))])
