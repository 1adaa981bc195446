"""Add a cluster and its store to the bytes of an inventory. Lines are only inserted; no other byte changes."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Any

import yaml
from pydantic import BaseModel

from quorate.common.errors import NOTHING_DONE, BadInput
from quorate.common.input_files import decode_file_text, encode_file_text
from quorate.common.yaml_reader import YamlError, list_entries, read_yaml
from quorate.inventory.assembly import ReadIncluded, read_main_file
from quorate.inventory.backup_policy import BACKUP_PRESETS, expand_switch
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.parser import parse_inventory, refuse_include
from quorate.inventory.same_cluster import group_same_clusters
from quorate.inventory.writer import (
    InventoryEntry,
    OpenDecision,
    build_entry,
    format_inventory,
    format_inventory_lines,
    list_decisions,
)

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
            "entry on lines of its own",
            outcome=NOTHING_DONE,
        )
    if not isinstance(node, yaml.MappingNode) or node.start_mark.line < key.start_mark.line:
        raise BadInput(f"{place}: `{section}` is an alias; write its entries in this place", outcome=NOTHING_DONE)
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


# Fit the draft of a new cluster into an inventory that has `defaults`.
# The rules of the fleet win over the suggestions of `init`. What `init` has found on the nodes wins over the
# defaults.

DISCOVERED_SECTIONS = ("distribution", "ssh", "etcd", "control_plane", "kubernetes")
UNDISCOVERED_FIELDS = frozenset(
    {"connect_timeout_s", "programs", "auth", "authority", "grace_s", "drain_members", "allow_sudo_log"}
)
SUGGESTED_FIELDS = frozenset(
    {
        *("objectives", "approval", "every", "first_at_once", "schedule", "continuous", "default_source"),
        *("retention", "verify_within"),
    }
)
KEY_LISTS = frozenset({"recipients", "identities", "trust"})
# `init` leaves these out to protect earlier backups, so no default may bring them back.
WITHHELD_VALUES = {"retention": None, "continuous": None, "trust": ()}
OVERRIDE_COMMENT = "The value in `defaults` does not fit this cluster."


def keep_discovered(entry: InventoryEntry, found: Cluster, defaults: Mapping[str, Any]) -> InventoryEntry:
    """Write out what the draft leaves unsaid, wherever a default would describe other machines."""
    shared = {name: defaults[name] for name in DISCOVERED_SECTIONS if name in defaults}
    if found.has_nodes:
        return override_defaults(entry, found, shared, UNDISCOVERED_FIELDS)
    # A cluster without SSH inherits no etcd login, and no sandbox that depends on the `ssh` of the cluster.
    if (sandbox := defaults.get("sandbox")) and not (isinstance(sandbox, dict) and sandbox.get("ssh")):
        shared["sandbox"] = sandbox
    return override_defaults(entry, found, shared, UNDISCOVERED_FIELDS - {"auth"})


def override_defaults(
    entry: InventoryEntry, found: BaseModel, defaults: Mapping[str, Any], kept_fields: frozenset[str]
) -> InventoryEntry:
    fields = {each.key: each for each in entry.fields}
    for name, default in defaults.items():
        value = getattr(found, name, default)
        if name in kept_fields or value in (default, ""):
            continue
        if name not in fields or fields[name].commented_out:
            fields[name] = replace(build_entry(name, value), source=OVERRIDE_COMMENT)
        elif isinstance(value, BaseModel) and isinstance(default, dict):
            fields[name] = override_defaults(fields[name], value, default, kept_fields)
    return replace(entry, fields=tuple(fields.values()))


def follow_rules(entry: InventoryEntry, defaults: Mapping[str, Any], *, demands_ca_keys: bool) -> InventoryEntry:
    """Drop the suggestions for which there is a default, and add the shared keys to the new ones."""
    defaults = {**BACKUP_PRESETS.get(str(defaults.get("preset")), {}), **defaults}
    fields = []
    for each in entry.fields:
        default = defaults.get(each.key)
        is_left_off = each.key == "schedule" and each.value == "off"
        if each.key not in defaults or is_left_off:
            fields.append(each)
        elif each.key == "backup" and isinstance(default, dict):
            fields.append(follow_rules(each, default, demands_ca_keys=demands_ca_keys))
        elif each.key == "bundle" and each.fields and not demands_ca_keys:
            fields += () if overrules_ca_keys(default, each.fields[0]) else (each,)
        elif each.commented_out and each.key in WITHHELD_VALUES:
            fields.append(InventoryEntry(each.key, WITHHELD_VALUES[each.key], "Remove this line to use `defaults`."))
        elif each.key in KEY_LISTS and isinstance(each.value, tuple) and isinstance(default, list):
            fields.append(replace(each, value=tuple(dict.fromkeys((*each.value, *default)))))
        elif not each.commented_out and each.key not in SUGGESTED_FIELDS:
            fields.append(each)
    return replace(entry, fields=tuple(fields))


def overrules_ca_keys(default_bundle: object, ca_keys: InventoryEntry) -> bool:
    """Tell whether the fleet has no bundles, or has a choice of its own where nobody has declined the keys."""
    if isinstance(default_bundle, dict):
        return "ca_keys" in default_bundle and ca_keys.value is True
    return expand_switch(default_bundle) is None
