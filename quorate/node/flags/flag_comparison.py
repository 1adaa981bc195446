"""Record etcd's flags with a backup and compare them before a restore."""

from collections.abc import Iterator, Mapping

from quorate.audit import mask_secrets
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, parse_arguments
from quorate.node.facts.flag_values import is_same_value
from quorate.node.facts.probe import UnitState

UNSET_TEXT = "not set"

# The inventory sets these, and it is newer than any recorded manifest.
INVENTORY_FLAGS = frozenset(
    {"name", "data-dir", "wal-dir", "config-file", "initial-advertise-peer-urls", "force-new-cluster"}
)
# etcd reads these only if it has no data yet, which is never true for a restored member.
BOOTSTRAP_FLAGS = frozenset({"initial-cluster", "initial-cluster-token", "initial-cluster-state"})
DISCOVERY_PREFIX = "discovery"  # bootstrap flags too; the whole URL is a secret


def record_flags(unit: UnitState) -> dict[str, str]:
    """Return the flags of a unit with secrets masked."""
    return {name: mask_flag_value(name, value) for name, value in unit.flags.items()}


def mask_flag_value(name: str, value: str) -> str:
    if name.startswith(DISCOVERY_PREFIX):
        return "***"
    return mask_secrets((f"{name}={value}",))[0].removeprefix(f"{name}=")


def list_changed_flags(unit: UnitState, then: Mapping[str, str]) -> Iterator[str]:
    """List each flag that differs from the recorded one, with both values."""
    now = record_flags(unit)
    for name in sorted({*now, *then} - INVENTORY_FLAGS - BOOTSTRAP_FLAGS):
        is_now, was = now.get(name, UNSET_TEXT), then.get(name, UNSET_TEXT)
        unknown = "$" in is_now or (name not in now and not unit.whole)
        unknown |= name not in then and may_be_unrecorded(unit, name)
        if not is_same_value(is_now, was) and not unknown and not name.startswith(DISCOVERY_PREFIX):
            yield f"--{name} is {is_now or 'empty'}, at the backup it was {was or 'empty'}"


def may_be_unrecorded(unit: UnitState, name: str) -> bool:
    """Return whether a manifest may lack this flag: before 0.3, variables with a digit were not recorded."""
    is_variable = name not in parse_arguments(unit.argv) and CONFIG_FILE_FLAG not in unit.flags
    return is_variable and any(map(str.isdigit, name))
