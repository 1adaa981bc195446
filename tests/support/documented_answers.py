"""The fields of docs/reference/json.md and the exit codes of cli.md, to compare them with real answers."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from docs.tools.tables.commands import list_named_commands
from tests.support.repository import ROOT

ROW = re.compile(r"\| `([^`]+)` \| (.+?) \| (.+) \|")
LINK_ON_PAGE = re.compile(r"\]\(#([\w-]+)\)")
EXIT_PARAGRAPH = re.compile(r"^The exit code is .+$", re.MULTILINE)
EXIT_CODE = re.compile(r"\b(\d+) (?:if|after|whatever) ")
TYPES = {str: "string", int: "integer", float: "number", bool: "boolean", list: "list", dict: "object"}
COMMON_FIELDS = "Fields of every command"


@dataclass(frozen=True, slots=True)
class FieldRow:
    """One documented field. `path` is such as `checks[].said`."""

    path: str
    kind: str
    meaning: str

    @property
    def words(self) -> list[str]:
        """The names in its path, and the names and values that its meaning quotes."""
        return [*re.findall(r"\w+", self.path), *re.findall(r"`(\w+)`", self.meaning)]


@cache
def read_sections(page: str) -> dict[str, str]:
    """Return the text below each heading of the third level."""
    parts = [each.partition("\n") for each in (ROOT / "docs/reference" / page).read_text().split("\n### ")[1:]]
    return {heading: text.partition("\n## ")[0] for heading, _, text in parts}


def documented_exit_codes() -> dict[str, list[int]]:
    return {
        command: sorted({int(code) for line in EXIT_PARAGRAPH.findall(text) for code in EXIT_CODE.findall(line)})
        for heading, text in read_sections("cli.md").items()
        for command in list_named_commands(heading)
    }


@cache
def documented_rows() -> dict[str, tuple[FieldRow, ...]]:
    """Return the fields by command. Those of every command are under the empty name."""
    sections = read_sections("json.md")
    found = {
        command: tuple(read_rows(text))
        for heading, text in sections.items()
        for command in list_named_commands(heading)
    }
    return {"": tuple(read_rows(sections[COMMON_FIELDS])), **found}


def read_rows(text: str, prefix: str = "") -> Iterator[FieldRow]:
    """Yield the rows of a section, and of the sections that it links to: below the field whose row has the link."""
    by_anchor = {heading.lower().replace(" ", "-"): each for heading, each in read_sections("json.md").items()}
    for line in text.splitlines():
        below = prefix
        if row := ROW.fullmatch(line):
            yield FieldRow(prefix + row[1], row[2], row[3])
            below = f"{prefix}{row[1]}{'[]' if row[2].startswith('list') else ''}."
        for anchor in LINK_ON_PAGE.findall(line):
            yield from read_rows(by_anchor[anchor], below)


def undocumented(answer: dict[str, Any], rows: Sequence[FieldRow], prefix: str = "") -> dict[str, str]:
    """Return the fields of an answer that have no row, or another type. An inner object counts if it has rows."""
    found = {}
    for name, value in answer.items():
        path = prefix + name
        if not any(row.path == path and fits(value, row.kind) for row in rows):
            found[path] = type(value).__name__
        below, items = (f"{path}[].", value) if isinstance(value, list) else (f"{path}.", [value])
        if any(row.path.startswith(below) for row in rows):
            for item in (each for each in items if isinstance(each, dict)):
                found |= undocumented(item, rows, below)
    return found


def fits(value: object, kind: str) -> bool:
    if value is None:
        return kind.endswith("?")
    return TYPES[type(value)] == kind.rstrip("?") or (type(value) is int and kind.rstrip("?") == "number")
