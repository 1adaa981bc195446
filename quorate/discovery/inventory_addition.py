"""Add a cluster and its store to the bytes of an inventory. Lines are only inserted; no other byte changes."""

import re
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

import yaml

from quorate.errors import BadInput
from quorate.inventory.assembly import ReadIncluded, read_main_file
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory, refuse_include
from quorate.inventory.same_cluster import group_same_clusters
from quorate.inventory.writer import (
    InventoryEntry,
    OpenDecision,
    format_inventory,
    format_inventory_lines,
    list_decisions,
)
from quorate.text.encoding import decode_file_text, encode_file_text
from quorate.text.yaml_reader import YamlError, list_entries, read_yaml

FILE_PER_CLUSTER = re.compile(r"[^*?[]*\*\.ya?ml")  # a pattern such as clusters/*.yaml
LINE_ENDS = "\r\n\x85\u2028\u2029"  # those that YAML counts
LINE = re.compile(f"[^{LINE_ENDS}]*(?:\r\n|[{LINE_ENDS}])|[^{LINE_ENDS}]+")


@dataclass(frozen=True, slots=True)
class InventoryContent:
    """The bytes of an inventory file, what they mean, and the open decisions in the lines that are new."""

    data: bytes
    inventory: Inventory
    decisions: tuple[OpenDecision, ...]
    cluster_file: tuple[str, bytes] | None = None  # path and content, if the new cluster gets a file of its own
    has_defaults: bool = False


@dataclass(frozen=True, slots=True)
class SectionEnd:
    """The place of a new entry: the number of lines before it, its indentation, and the width of one level."""

    lines_before: int
    indent: int
    step: int
    has_heading: bool = True


def check_extensible(data: bytes, name: str, section: str) -> None:
    """Raise BadInput unless entries can be inserted into this section."""
    text = decode_file_text(data, name)
    if section != "clusters" or not choose_cluster_file(text, name, "new"):
        find_section_end(text, name, section)


def choose_cluster_file(text: str, name: str, cluster: str) -> str:
    """Return the path of a file for a new cluster; "" unless `include` leaves no doubt where it belongs."""
    patterns = [each for each in read_main_file(text, name)[1] if "*" in each]
    if len(patterns) != 1 or not FILE_PER_CLUSTER.fullmatch(patterns[0]):
        return ""
    return str(PurePosixPath(name).parent / patterns[0].replace("*", cluster))


def add_cluster(
    data: bytes,
    name: str,
    cluster: InventoryEntry,
    store: InventoryEntry | None,
    read_included: ReadIncluded = refuse_include,
) -> InventoryContent:
    """Insert a cluster, and its store if that is new. BadInput if the inventory has this cluster already."""
    text, new_files, lines_before = decode_file_text(data, name), {}, 1
    if store:
        text, _ = insert_entry(text, name, "stores", store)
    if path := choose_cluster_file(text, name, cluster.key):
        new_files[path] = format_inventory((InventoryEntry("clusters", fields=(cluster,)),)).encode()
    else:
        text, lines_before = insert_entry(text, name, "clusters", cluster)
    inventory = parse_inventory(
        text, f"{name} with the new cluster", lambda each: {**read_included(each), **new_files}
    )
    for names in group_same_clusters(inventory.clusters):
        if cluster.key in names:
            other = next(each for each in names if each != cluster.key)
            raise BadInput(f"{name} has this cluster already, under the name {other}; the file was not changed")
    decisions = tuple(
        replace(each, line=each.line + lines_before, field=f"clusters.{each.field}")
        for each in list_decisions((cluster,))
    )
    return InventoryContent(
        encode_file_text(text, like=data), inventory, decisions, next(iter(new_files.items()), None)
    )


def insert_entry(text: str, name: str, section: str, entry: InventoryEntry) -> tuple[str, int]:
    """Return the text with the entry at the end of a section, and the number of lines before the entry."""
    end, lines = find_section_end(text, name, section), LINE.findall(text)
    line_end = found[0] if (found := re.search(r"\r\n|\r|\n", text)) else "\n"
    heading = [] if end.has_heading else [f"{' ' * (end.indent - end.step)}{section}:"]
    added = line_end.join((*heading, *format_inventory_lines((entry,), " " * end.indent, end.step)))
    before, after = "".join(lines[: end.lines_before]), "".join(lines[end.lines_before :])
    changed = before + (added + line_end if before[-1:] in LINE_ENDS else line_end + added) + after
    expected = read_yaml(text).data
    expected = {**expected, section: {**(expected.get(section) or {}), **read_yaml(format_inventory((entry,))).data}}
    try:
        document = read_yaml(changed)
    except YamlError:
        document = None
    if document is None or document.repeated_keys or document.data != expected:
        raise BadInput(f"{name}: {entry.key} cannot be added to `{section}` without changing other entries")
    return changed, end.lines_before + len(heading)


def find_section_end(text: str, name: str, section: str) -> SectionEnd:
    """Find the end of a top-level section. Comments that introduce the next section stay with that one."""
    root = read_yaml(text).root
    assert root is not None, "the inventory is valid"
    sections = {field: (key, node) for field, key, node in list_entries(root)}
    if section not in sections:  # all clusters are in included files
        key, _ = sections["include"]
        return SectionEnd(key.start_mark.line, key.start_mark.column + 2, 2, has_heading=False)
    key, node = sections[section]
    if not isinstance(node, yaml.CollectionNode):
        return SectionEnd(key.start_mark.line + 1, key.start_mark.column + 2, 2)
    place = f"{name}:{key.start_mark.line + 1}"
    if node.flow_style:
        raise BadInput(
            f"{place}: `{section}` is written between braces, and init can add only to indented lines; write each "
            "entry on lines of its own; nothing was done"
        )
    if not isinstance(node, yaml.MappingNode) or node.start_mark.line < key.start_mark.line:
        raise BadInput(f"{place}: `{section}` is an alias; write its entries in this place; nothing was done")
    lines = LINE.findall(text)
    first = next(each for each in lines[key.start_mark.line + 1 :] if each.strip() and each.lstrip()[0] != "#")
    indent = len(first) - len(first.lstrip(" "))
    # The section ends where the next token begins; at the end of the text that may be the end of a line.
    count = min(node.end_mark.line + (node.end_mark.column > key.start_mark.column), len(lines))
    while is_between_sections(lines[count - 1], indent):
        count -= 1
    return SectionEnd(count, indent, max(1, indent - key.start_mark.column))


def is_between_sections(line: str, indent: int) -> bool:
    """Whether a line is empty, or is a comment to the left of the section's entries."""
    return not line.strip() or line[:indent].lstrip().startswith("#")
