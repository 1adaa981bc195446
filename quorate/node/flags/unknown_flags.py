"""Judge the flags of etcd: those that a version does not know, and those that have changed since a backup."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from quorate.common.audit import mask_secrets
from quorate.etcd.members import parse_vendor_version
from quorate.kubernetes.kubeadm import drop_etcd_arguments, read_etcd_arguments
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, is_same_value, parse_arguments
from quorate.node.facts.probe import UnitState
from quorate.node.flags.flag_edit import find_settings, format_variable

# Find flags that etcd does not know: flags that exist only in bad advice, or those of another minor version.
#
# Each was tried on a real etcd: with an unknown flag on the command line it exits with 2; in the environment or a
# file it ignores them.

# No version of etcd has these flags. The text says what provides the promised function instead.
NONEXISTENT_FLAGS = {
    "max-watcher-per-resource": "the API server limits watches, not etcd",
    "auto-snapshot": "etcd takes no backups, use a schedule",
    "snapshot-interval": "etcd takes no backups, use a schedule",
    "backup-dir": "etcd takes no backups, use a schedule",
    "restore": "a restore is made with etcdutl, not with a flag of etcd",
    "experimental-compression": "the backup program compresses backups, not etcd",
    "audit-log-path": "kube-apiserver writes an audit log, etcd does not",
    "audit-log-format": "kube-apiserver writes an audit log, etcd does not",
    "enable-audit": "kube-apiserver writes an audit log, etcd does not",
    "experimental-audit-log": "kube-apiserver writes an audit log, etcd does not",
    "auto-defrag": "etcd does not defragment by itself; defragment one member at a time, by a schedule",
    "experimental-auto-defrag": "etcd does not defragment by itself; defragment one member at a time, by a schedule",
    "encryption-provider-config": "it is a flag of kube-apiserver",
}
# Flags that an earlier etcd does not know, by the minor version that added them.
FLAG_ADDED_IN = dict.fromkeys(
    (
        "bootstrap-defrag-threshold-megabytes",
        "compact-hash-check-time",
        "compaction-batch-limit",
        "compaction-sleep-interval",
        "corrupt-check-time",
        "distributed-tracing-address",
        "distributed-tracing-instance-id",
        "distributed-tracing-sampling-rate",
        "distributed-tracing-service-name",
        "downgrade-check-time",
        "enable-distributed-tracing",
        "feature-gates",
        "log-format",
        "max-learners",
        "memory-mlock",
        "peer-skip-client-san-verification",
        "snapshot-catchup-entries",
        "warning-apply-duration",
        "warning-unary-request-duration",
        "watch-progress-notify-interval",
    ),
    (3, 6, 0),
)
EXPERIMENTAL_GONE_IN = (3, 7, 0)  # removed all flags that begin with experimental-
# Other flags that may remain in a unit after an upgrade, by the version that dropped them.
FLAG_DROPPED_IN = {
    **dict.fromkeys(("debug", "log-package-levels", "experimental-backend-bbolt-freelist-type"), (3, 5, 0)),
    **dict.fromkeys(
        (
            "enable-v2",
            "experimental-enable-v2v3",
            "proxy",
            "proxy-dial-timeout",
            "proxy-failure-wait",
            "proxy-read-timeout",
            "proxy-refresh-interval",
            "proxy-write-timeout",
        ),
        (3, 6, 0),
    ),
    **dict.fromkeys(("discovery", "discovery-proxy"), EXPERIMENTAL_GONE_IN),
}


def list_unknown_flags(unit: UnitState, version: str = "") -> Iterator[tuple[str, str]]:
    """List flags that this etcd does not know, with what to use instead."""
    return ((flag, reason) for flag in unit.flags if (reason := explain_unknown_flag(flag, version)))


def explain_unknown_flag(flag: str, version: str = "") -> str:
    """Say why this etcd does not know a flag; "" if it may know it."""
    if flag in NONEXISTENT_FLAGS or not version:
        return NONEXISTENT_FLAGS.get(flag, "")
    at = parse_vendor_version(version)
    if flag in FLAG_ADDED_IN and at < FLAG_ADDED_IN[flag]:
        return f"etcd has it since {'.'.join(map(str, FLAG_ADDED_IN[flag][:2]))}"
    if flag in FLAG_DROPPED_IN and at >= FLAG_DROPPED_IN[flag]:
        return f"etcd has removed it in {'.'.join(map(str, FLAG_DROPPED_IN[flag][:2]))}"
    if is_renamed_flag(flag) and at >= EXPERIMENTAL_GONE_IN:
        return "etcd has removed it, or renamed it without `experimental-`"
    return ""


def list_dropped_flags(unit: UnitState, version: str) -> tuple[str, ...]:
    """List the arguments with which the next minor version does not start. It ignores other settings."""
    major, minor, _ = parse_vendor_version(version)
    following = (major, minor + 1, 0)
    return tuple(
        flag
        for flag in parse_arguments(unit.argv)
        if FLAG_DROPPED_IN.get(flag) == following
        or (following == EXPERIMENTAL_GONE_IN and is_renamed_flag(flag) and flag not in NONEXISTENT_FLAGS)
    )


def drop_removed_arguments(record: str, *, recorded_for: str, running: str) -> str:
    """Drop from kubeadm's record what only the earlier etcd knew: on the next node that joins, etcd would exit."""
    removed = [
        flag
        for flag in read_etcd_arguments(record)
        if explain_unknown_flag(flag, running) and not explain_unknown_flag(flag, recorded_for)
    ]
    return drop_etcd_arguments(record, removed) if removed else record


def is_renamed_flag(flag: str) -> bool:
    """Whether 3.6 also has this flag under a name without `experimental-`."""
    return flag.startswith("experimental-")


# Find the settings of a running etcd that another version does not know, and tell what becomes of each.
# etcd exits at an unknown argument, also beside a configuration file. It ignores an unknown variable or key.

# These tell a process without data how to begin. A member has data.
_BOOTSTRAP_FLAG = re.compile(r"(proxy|discovery)(-|$)")
_OFF_VALUES = frozenset({"", "false", "f", "0", "0s"})
_OTHER_DEFAULTS = {"experimental-txn-mode-write-with-shared-buffer": {"true", "t", "1"}, "log-format": {"json"}}


class Fate(Enum):
    STOPS_ETCD = auto()
    LOSES_EFFECT = auto()
    HAD_NO_EFFECT = auto()


@dataclass(frozen=True, slots=True)
class StrandedSetting:
    """A setting as its operator has written it, such as `--proxy` or `ETCD_PROXY in /etc/etcd.env`."""

    written: str
    reason: str
    fate: Fate


def list_stranded_settings(
    unit: UnitState, files: Mapping[str, str], *, present: str, target: str
) -> Iterator[StrandedSetting]:
    """List what the present version of etcd knows and the target does not. `files` has the unit's texts by path."""
    arguments = parse_arguments(unit.argv)
    for flag, value in (unit.flags | arguments).items():
        reason = explain_unknown_flag(flag, target)
        if not reason or explain_unknown_flag(flag, present):
            continue
        if flag in arguments:
            yield StrandedSetting(f"--{flag}", reason, Fate.STOPS_ETCD)
        else:
            fate = Fate.LOSES_EFFECT if has_effect(flag, value) else Fate.HAD_NO_EFFECT
            yield StrandedSetting(describe_setting(unit, files, flag), reason, fate)


def has_effect(flag: str, value: str) -> bool:
    return not _BOOTSTRAP_FLAG.match(flag) and value.lower() not in _OTHER_DEFAULTS.get(flag, _OFF_VALUES)


def describe_setting(unit: UnitState, files: Mapping[str, str], flag: str) -> str:
    """Name a variable or key with its file. The value is left out: a URL for discovery is a secret."""
    if config := unit.flags.get(CONFIG_FILE_FLAG):
        return f"`{flag}` in {config}"
    paths = ", ".join(path for path, text in files.items() if find_settings(text, flag))
    return f"{format_variable(flag)} in {paths or f'the variables of {unit.unit}'}"


# Record etcd's flags with a backup and compare them before a restore.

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
