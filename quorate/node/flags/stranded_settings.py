"""Find the settings of a running etcd that another version does not know, and tell what becomes of each.

etcd exits at an unknown argument, also beside a configuration file. It ignores an unknown variable or key.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, parse_arguments
from quorate.node.facts.probe import UnitState
from quorate.node.flags.flag_edit import find_settings, format_variable
from quorate.node.flags.unknown_flags import explain_unknown_flag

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
