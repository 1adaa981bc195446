"""The declared JSON fields and the exit codes of exit-codes.md, to compare them with real answers."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from docs.tools.tables.commands import list_named_commands
from docs.tools.tables.json_fields import SECTIONS_BY_BLOCK, Field, JsonObject, format_inner_prefix, read_section
from tests.support.repository import ROOT
from worker.service.shared_answers import CommonFields

COMMON_EXIT_CODES = re.compile(r"^Every command can end with (.+?)\.", re.MULTILINE)
EXIT_CODE_ROW = re.compile(r"^\| (`.+?) \| (\d+) \|", re.MULTILINE)
COMMAND_IN_ROW = re.compile(r"`([a-z][a-z -]*)`")
TYPES = {str: "string", int: "integer", float: "number", bool: "boolean", list: "list", dict: "object"}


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


def documented_exit_codes() -> dict[str, list[int]]:
    """Return the codes of each command that has a heading in cli.md: 0, the common ones, and those of its rows."""
    headings = re.findall(r"^### (.+)$", (ROOT / "docs/reference/cli.md").read_text(), re.MULTILINE)
    page = (ROOT / "docs/reference/exit-codes.md").read_text()
    (common,) = COMMON_EXIT_CODES.findall(page)
    codes = {
        command: {0, *map(int, re.findall(r"\d+", common))}
        for heading in headings
        for command in list_named_commands(heading)
    }
    for cell, code in EXIT_CODE_ROW.findall(page):
        for words in COMMAND_IN_ROW.findall(cell):
            for command in list_named_commands(f"quorate {words}"):
                codes[command].add(int(code))
    return {command: sorted(each) for command, each in codes.items()}


@cache
def documented_rows() -> dict[str, tuple[FieldRow, ...]]:
    """Return the fields by command. Those of every command are under the empty name."""
    found = {
        command: tuple(walk_object(section))
        for sections in SECTIONS_BY_BLOCK.values()
        for section in sections
        for command in list_named_commands(section.heading)
    }
    return {"": tuple(walk_object(read_section(CommonFields))), **found}


def walk_object(declared: JsonObject, prefix: str = "") -> Iterator[FieldRow]:
    """Yield a row for each field of an object, at every depth, and for those of the objects that it includes."""
    for included in declared.includes:
        yield from walk_object(included, prefix)
    yield from walk_fields(declared.fields, prefix)


def walk_fields(fields: Sequence[Field], prefix: str) -> Iterator[FieldRow]:
    for field in fields:
        yield FieldRow(prefix + field.name, field.type, field.meaning)
        below = format_inner_prefix(field, prefix)
        if field.holds:
            yield from walk_object(field.holds, below)
        yield from walk_fields(field.fields, below)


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
