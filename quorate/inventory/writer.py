"""Write an inventory that `quorate.inventory.parser` reads, with comments on values that a person must decide."""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any, Never

import yaml

from quorate.common.control_characters import show_on_one_line
from quorate.inventory.models import Inventory

DECISION_MARK = "# DECIDE:"
PLAIN_SCALAR = re.compile(r"[A-Za-z0-9/][A-Za-z0-9_./:@+-]*")
Scalar = str | float | tuple[str, ...] | dict[str, Never] | None  # an empty mapping is a section with its defaults


@dataclass(frozen=True, slots=True)
class InventoryEntry:
    """A key with a value, fields or items. `source` says where it was read; `decide` what a person must decide."""

    key: str
    value: Scalar = ""
    source: str = ""
    decide: str = ""
    fields: tuple[InventoryEntry, ...] = ()
    items: tuple[tuple[InventoryEntry, ...], ...] = ()
    commented_out: bool = False  # an example, which a person turns on by removing `# `


@dataclass(frozen=True, slots=True)
class OpenDecision:
    """A line marked with DECISION_MARK."""

    line: int
    field: str
    what: str


def dump_inventory(inventory: Inventory) -> str:
    """Format the fields that are set, without comments."""
    return yaml.safe_dump(inventory.model_dump(mode="json", exclude_unset=True), sort_keys=False, width=110)


def build_entry(name: str, value: Any) -> InventoryEntry:
    """Build an entry without comments from the dump of a model."""
    if isinstance(value, dict) and value:
        return InventoryEntry(name, fields=tuple(build_entry(*each) for each in value.items()))
    if isinstance(value, tuple | list) and value and isinstance(value[0], dict):
        return InventoryEntry(name, items=tuple(build_entry(name, each).fields for each in value))
    return InventoryEntry(name, value)


def format_inventory(entries: tuple[InventoryEntry, ...]) -> str:
    return "\n".join(format_inventory_lines(entries, "")) + "\n"


def format_inventory_lines(entries: tuple[InventoryEntry, ...], pad: str, step: int = 2) -> Iterator[str]:
    """Format entries below `pad`; `step` is the width of one level of indentation."""
    inner = pad + " " * step
    for entry in entries:
        remark = f"{DECISION_MARK} {entry.decide}" if entry.decide else f"# {entry.source}" if entry.source else ""
        comment = f"  {show_on_one_line(remark)}" if remark else ""
        if entry.commented_out:
            lines = format_inventory_lines((replace(entry, commented_out=False),), "", step)
            yield from (f"{pad}# {line}" for line in lines)
        elif entry.fields:
            yield f"{pad}{format_scalar(entry.key)}:{comment}"
            yield from format_inventory_lines(entry.fields, inner, step)
        elif entry.items:
            yield f"{pad}{entry.key}:{comment}"
            for item in entry.items:
                first, *rest = format_inventory_lines(item, f"{inner}  ", step)
                yield f"{inner}- {first.strip()}"
                yield from rest
        else:
            yield f"{pad}{entry.key}: {format_scalar(entry.value)}{comment}"


def format_scalar(value: Scalar) -> str:
    """Format a scalar so that YAML reads it back unchanged; ambiguous values are quoted."""
    if isinstance(value, tuple):
        return f"[{', '.join(map(quote_scalar, value))}]"
    if isinstance(value, str):
        return value if PLAIN_SCALAR.fullmatch(value) and yaml.safe_load(value) == value else quote_scalar(value)
    return "null" if value is None else str(value).lower()


def quote_scalar(value: str) -> str:
    return yaml.safe_dump(value, default_style='"', allow_unicode=True, width=sys.maxsize).strip()


def list_decisions(entries: tuple[InventoryEntry, ...]) -> tuple[OpenDecision, ...]:
    """List every marked line of the text."""
    marked = list(_list_marked_fields(entries, ""))
    at = [number for number, line in enumerate(format_inventory_lines(entries, ""), 1) if DECISION_MARK in line]
    return tuple(OpenDecision(line, field, what) for line, (field, what) in zip(at, marked, strict=True))


def _list_marked_fields(entries: tuple[InventoryEntry, ...], above: str) -> Iterator[tuple[str, str]]:
    for entry in entries:
        field = f"{above}{entry.key}"
        if entry.decide:
            yield field, entry.decide
        yield from _list_marked_fields(entry.fields, f"{field}.")
        for number, item in enumerate(entry.items):
            yield from _list_marked_fields(item, f"{field}.{number}.")
