"""Fill in the settings of a cluster from `defaults`, before the models validate them."""

from typing import Any

from quorate.inventory.backup_policy import BACKUP_PRESETS, expand_switch
from quorate.inventory.drill_policy import expand_drills_allowed
from quorate.inventory.remedy_policy import expand_mode

# If a cluster sets one of these fields, the listed defaults of the same section do not apply.
REPLACED_FIELDS: dict[str, dict[str, tuple[str, ...]]] = {
    "etcd": {"unit": ("manifest",), "manifest": ("unit",)},
    "ssh": {"identity": ("certificate",)},
    "backup": {"preset": ("schedule", "retention", "verify_within")},
    "schedule": {"cron": ("every",), "every": ("cron", "time_zone")},
    "sandbox": {"host": ("on_member", "memory_mib", "cpu_percent", "write_mib_s"), "on_member": ("host", "ssh")},
}
SWITCHES = frozenset({"schedule", "continuous", "bundle"})
SHORT_FORMS = {"remedies": expand_mode, "drills": expand_drills_allowed}


def apply_defaults(defaults: Any, own: Any, section: str = "") -> Any:
    """Merge mappings field by field. Any other value of the cluster replaces the default, also a list or null."""
    if section in SHORT_FORMS:
        defaults = SHORT_FORMS[section](defaults)
    if not defaults or not isinstance(defaults, dict):
        return own
    if section in SWITCHES and expand_switch(own) == {}:
        return defaults
    if section == "drills":
        own = expand_drills_allowed(own)
    if not isinstance(own, dict) or section == "jump":  # a jump host is a list of one
        return own
    inherits_preset = section == "backup" and "preset" not in own
    merged = {**BACKUP_PRESETS.get(str(defaults.get("preset")), {}), **defaults} if inherits_preset else defaults
    for field, replaced in REPLACED_FIELDS.get(section, {}).items():
        is_same_key = field == "identity" and own.get(field) == defaults.get(field)
        if own.get(field) and not is_same_key:
            merged = {name: value for name, value in merged.items() if name not in replaced}
    return merged | {name: apply_defaults(merged.get(name), value, name) for name, value in own.items()}
