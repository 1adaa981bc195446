"""Write an inventory, and take members out of the text of one."""

import re
import sys
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Never
from urllib.parse import urlsplit

import yaml

from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory

# Write an inventory that `quorate.inventory.parser` reads, with comments on values that a person must decide.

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


# Take members out of the text of an inventory. Comments and every other line stay.

PARSE_SINGLE_FILE = partial(parse_inventory, name="the inventory")


def remove_members(
    text: str, cluster: str, names: Collection[str], parse: Callable[[str], Inventory] = PARSE_SINGLE_FILE
) -> str:
    """Remove the members and the URLs of their API servers; BadInput if that would change anything else.

    `parse` returns the whole inventory for a text of the file that has the cluster.
    """
    before = parse(text)
    settings, expected = before.cluster(cluster), before.model_dump()
    hosts = {host for each in settings.members if each.name in names for host in each.hosts}
    urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    for path, leaves in (
        (("clusters", cluster, "members"), [each.name in names for each in settings.members]),
        (("clusters", cluster, "kubernetes", "api_urls"), [urlsplit(url).hostname in hosts for url in urls]),
    ):
        for index in reversed([index for index, goes in enumerate(leaves) if goes]):
            text, parent = remove_item(text, path, index), expected
            for key in path[:-1]:
                parent = parent[key]
            parent[path[-1]] = parent[path[-1]][:index] + parent[path[-1]][index + 1 :]
    if parse(text).model_dump() != expected:
        raise BadInput("other entries refer to these")
    return text


def remove_item(text: str, path: tuple[str, ...], index: int) -> str:
    """Remove one item of a list: its lines, or its text and a comma between brackets."""
    try:
        node: Any = next(root for root in yaml.compose_all(text, yaml.SafeLoader) if root.value)
        for key in path:
            node = next(value for name, value in node.value if name.value == key)
    except (yaml.YAMLError, StopIteration) as error:
        raise BadInput(f"{'.'.join(path)} is written with anchors, or in `defaults`") from error
    items, item = node.value, node.value[index]
    if len(items) == 1:
        raise BadInput(f"{'.'.join(path)} would be empty")
    if node.flow_style and index:
        return text[: items[index - 1].end_mark.index] + text[item.end_mark.index :]
    if node.flow_style:
        return text[: item.start_mark.index] + text[items[1].start_mark.index :]
    last = item
    while isinstance(last, yaml.CollectionNode) and not last.flow_style:
        last = last.value[-1][1] if isinstance(last, yaml.MappingNode) else last.value[-1]
    start = text.rfind("\n", 0, text.rfind("-", 0, item.start_mark.index)) + 1
    return text[:start] + text[last.end_mark.index :].partition("\n")[2]
