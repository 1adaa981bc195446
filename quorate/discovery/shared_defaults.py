"""Fit the draft of a new cluster into an inventory that has `defaults`.

The rules of the fleet win over the suggestions of `init`. What `init` has found on the nodes wins over the defaults.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pydantic import BaseModel

from quorate.inventory.backup_policy import BACKUP_PRESETS, expand_switch
from quorate.inventory.models import Cluster
from quorate.inventory.writer import InventoryEntry, build_entry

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
