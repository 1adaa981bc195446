"""The flags that etcd really uses: command line, environment, or a configuration file that replaces both.

Source of the precedence: etcd's server/etcdmain/config.go, configFromFile and configFromCmdLine. With a file nothing
else counts. Without one a flag on the command line wins over `ETCD_…` in the environment; newer versions do not start
if both set it (pkg/flags/flag.go, SetFlagsFromEnv).
"""

import base64
import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from posixpath import normpath
from typing import Any
from urllib.parse import urlsplit

import yaml
lazy import durationpy

from quorate.common.yaml_reader import load_typed_yaml
from quorate.etcd.members import parse_vendor_version
from quorate.inventory.distributions import find_unit_distribution
from quorate.node.facts.processes import CLUSTER_PROGRAMS, MASK_SECRETS, PodManifest
from quorate.node.facts.unit_command import (
    StartedProgram,
    UnitScript,
    parse_environment,
    parse_environment_file,
    resolve_unit_command,
)

ENVIRONMENT_PREFIX = "ETCD_"
CONFIG_FILE_FLAG = "config-file"
UNKNOWN_FLAG_KEY = "$"  # stands for flags in a variable whose value is unknown
UNREADABLE_FLAG_KEY = (
    "unreadable"  # stands for flags in a file, or in the script of that path, that could not be read
)

# Read the flags of every process, and of every unit without a process what systemd would give it.
# The cgroup is read first, so that a process that ends meanwhile does not seem to run outside its unit or pod.
_PATH = r"""awk '/^--?config-file$/{getline; print} /^--?config-file=/{sub(/^[^=]*=/,""); print}'"""
_PROCESSES = rf"""
for p in $(pidof {" ".join(CLUSTER_PROGRAMS)}); do
  printf 'keeper\t%s\t%s\t%s\t%s\n' "$p" "$(readlink /proc/"$p"/exe)" "$(readlink /proc/"$p"/cwd)" \
    "$(tr '\n\t' '  ' </proc/"$p"/cgroup)"
  printf 'argv\t%s\t' "$p"; tr '\0' '\037' </proc/"$p"/cmdline; echo
done
for p in $(pidof etcd); do
  printf 'account\t%s\t%s\n' "$p" "$(stat -c %u:%g /proc/"$p")"
  tr '\0' '\n' </proc/"$p"/environ | sed -n "s/^\(ETCD_[A-Z0-9_]*=.*\)/env\t$p\t\1/p"
  f=$(tr '\0' '\n' </proc/"$p"/cmdline | {_PATH})
  [ -n "$f" ] || f=$(tr '\0' '\n' </proc/"$p"/environ | sed -n 's/^ETCD_CONFIG_FILE=//p')
  case "$f" in /*) f=/proc/$p/root$f ;; ?*) f=/proc/$p/cwd/$f ;; esac
  [ -n "$f" ] && printf 'config\t%s\t%s\n' "$p" "$(base64 -w0 "$f" 2>/dev/null)"
done
"""
# Paths are split and may hold wildcards, as systemd allows for an EnvironmentFile.
# Named files are read only for etcd's flag `config-file`: those of the control plane have keys.
_UNIT = r"""
if [ "$(systemctl show -p MainPID --value UNIT)" = 0 ]; then
  v=$(systemctl show -p Environment --value UNIT | mask | tr '\n\t' '  ')
  w=$(systemctl show -p ExecStart --value UNIT | sed -n 's/.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p')
  e=$(systemctl show -p EnvironmentFiles --value UNIT | sed 's/ (ignore_errors=.*//')
  d=$(systemctl show -p WorkingDirectory --value UNIT) s= o=
  for f in $w; do
    case "$f" in /*) [ -f "$f" ] && [ "$(head -c 2 "$f" | tr -d '\0')" = '#!' ] && { s=$f; break; } ;; esac
  done
  printf 'environment\t%s\t%s\t%s\n' UNIT "$d" "$v"
  for f in $e; do [ -f "$f" ] && printf 'variables\t%s\t%s\n' UNIT "$(mask <"$f" | base64 -w0)"; done
  if [ -n "$s" ]; then
    printf 'script\t%s\t%s\t%s\n' UNIT "$s" "$(head -c 65536 "$s" | mask | base64 -w0)"
    o=$(sed -n 's/^[[:space:]]*\(\.\|source\)[[:space:]]\{1,\}//p' "$s" | tr -d "\"'")
    for f in $o; do [ -f "$f" ] && printf 'sourced\t%s\t%s\n' UNIT "$(mask <"$f" | base64 -w0)"; done
  fi
  t=$({ printf '%s\n' "$w" "$v"; cat $e $s $o </dev/null; } 2>/dev/null | tr -d "\"'")
  printf '%s\n' "$t" | grep -qE '(^|[^a-z-])--?config-file|ETCD_CONFIG_FILE' || t=
  printf '%s\n' "$t" |
    grep -oE '(config-file[= ]+|CONFIG_FILE=)[^ ;$][^ ;]*|/[^ ;:,=]+\.(ya?ml|conf|json)' |
    sed -E 's/^(config-file[= ]+|CONFIG_FILE=)//' | sort -u | while read -r f; do
      case "$f" in /*) at=$f ;; *) at=${d#[-!]}/$f ;; esac
      [ -f "$at" ] && printf 'settings\t%s\t%s\t%s\n' UNIT "$f" "$(head -c 65536 "$at" | base64 -w0)"
    done
fi
"""


def build_flags_script(units: tuple[str, ...]) -> str:
    """Build a POSIX shell script for a survey. A unit's files are read only if it has no process.

    Those of a distribution are never read: they have its token, and no flags of etcd.
    """
    scripts = (_UNIT.replace("UNIT", shlex.quote(unit)) for unit in units if not find_unit_distribution(unit))
    return "\n".join([f"mask() {{ {MASK_SECRETS}; }}", _PROCESSES, *scripts])


@dataclass(slots=True)
class UnitFiles:
    """What systemd would give to a unit without a process: variables, a script, configuration files by path."""

    folder: str  # working directory of its process
    environment: dict[str, str] = field(default_factory=dict)
    script: tuple[str, str] = ("", "")
    sourced: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)

    def started(self, words: tuple[str, ...], programs: tuple[str, ...]) -> StartedProgram:
        path, text = self.script
        return resolve_unit_command(
            words, programs, self.environment, UnitScript(path, text, self.sourced) if path else None
        )

    def flags(self, found: StartedProgram) -> dict[str, str]:
        """Return the flags that its etcd would use."""
        if found.script:
            return {UNREADABLE_FLAG_KEY: found.script}
        flags = merge_flags(found.argv, convert_environment(found.environment), None, read=False)
        if path := flags.get(CONFIG_FILE_FLAG, ""):
            return merge_flags(
                found.argv,
                convert_environment(found.environment),
                parse_config_file(self.settings.get(path, "")),
                read=True,
            )
        return flags


def parse_unit_files(rows: list[list[str]]) -> dict[str, UnitFiles]:
    """Parse the files by unit.

    As in systemd, a later file wins over an earlier one, and files over the unit's variables.
    """
    out: dict[str, UnitFiles] = {}
    for row in rows:
        match row:
            case ["environment", unit, folder, text]:
                out[unit] = UnitFiles(folder.lstrip("-!") or "/", parse_environment(text))
            case ["variables", unit, text] if unit in out:
                out[unit].environment |= parse_environment_file(_decode_base64(text))
            case ["script", unit, path, text] if unit in out:
                out[unit].script = (path, _decode_base64(text))
            case ["sourced", unit, text] if unit in out:
                out[unit].sourced |= parse_environment_file(_decode_base64(text))
            case ["settings", unit, path, text] if unit in out:
                out[unit].settings[path] = text
    return out


def _decode_base64(text: str) -> str:
    return base64.b64decode(text).decode(errors="replace")


def parse_environments(rows: list[list[str]]) -> dict[str, dict[str, str]]:
    """Parse variables into flags by pid: `ETCD_DATA_DIR=/x` becomes data-dir: /x."""
    out: dict[str, dict[str, str]] = {}
    for row in rows:
        if row[0] == "env" and len(row) == 3:
            name, _, value = row[2].partition("=")
            out.setdefault(row[1], {})[name] = value
    return {pid: convert_environment(variables) for pid, variables in out.items()}


def convert_environment(variables: Mapping[str, str]) -> dict[str, str]:
    """Convert the variables that etcd reads into names of flags."""
    return {
        name.removeprefix(ENVIRONMENT_PREFIX).lower().replace("_", "-"): value
        for name, value in variables.items()
        if name.startswith(ENVIRONMENT_PREFIX)
    }


def parse_config_files(rows: list[list[str]]) -> dict[str, dict[str, str] | None]:
    """Parse configuration files by pid; None if a file could not be read."""
    return {row[1]: parse_config_file(row[2]) for row in rows if row[0] == "config" and len(row) == 3}


def parse_config_file(text: str) -> dict[str, str] | None:
    try:
        found = load_typed_yaml(base64.b64decode(text).decode())
    except ValueError, yaml.YAMLError:
        return None
    return dict(_flatten_sections(found)) if isinstance(found, dict) else None


def _flatten_sections(found: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    """Flatten a configuration file into flags; the names in a section (the two for TLS) get its name as prefix."""
    for name, value in found.items():
        if isinstance(value, dict):
            yield from ((f"{name}.{inner}", text) for inner, text in _flatten_sections(value))
        elif isinstance(value, list):
            yield str(name), ",".join(map(str, value))
        elif value is not None:
            yield str(name), str(value).lower() if isinstance(value, bool) else str(value)


def merge_flags(
    argv: tuple[str, ...], environment: Mapping[str, str], file: Mapping[str, str] | None, *, read: bool
) -> dict[str, str]:
    """Merge flags by name, without dashes. `read` says whether etcd uses a configuration file."""
    given = {**environment, **parse_arguments(argv)}
    if unknown := [word for word in argv if word.startswith("$")]:
        given[UNKNOWN_FLAG_KEY] = " ".join(unknown)
    if not read:
        return given
    return {CONFIG_FILE_FLAG: given.get(CONFIG_FILE_FLAG, ""), **(file or {UNREADABLE_FLAG_KEY: "true"})}


def get_manifest_flags(manifest: PodManifest) -> dict[str, str]:
    """Return the flags that the etcd of a static pod would use. A configuration file in its container is not read."""
    flags = merge_flags(manifest.argv, convert_environment(dict(manifest.environment)), None, read=False)
    return (
        {CONFIG_FILE_FLAG: flags[CONFIG_FILE_FLAG], UNREADABLE_FLAG_KEY: "true"}
        if CONFIG_FILE_FLAG in flags
        else flags
    )


def parse_arguments(argv: tuple[str, ...]) -> dict[str, str]:
    """Parse `--name=x` and `--name x`; a flag without a value is `true`."""
    out: dict[str, str] = {}
    left = list(argv[1:])
    while left:
        word = left.pop(0)
        if not word.startswith("-"):
            continue
        name, equals, value = word.lstrip("-").partition("=")
        if not equals:
            value = left.pop(0) if left and not left[0].startswith("-") else "true"
        out[name] = value
    return out


# Read and compare the values of flags by their meaning to etcd, not by their spelling.

BOOLEAN_VALUES = {"t": "1", "true": "1", "f": "0", "false": "0"}  # as Go parses them; 1 and 0 are valid too
GO_DURATION = re.compile(r"(\d+(\.\d+)?(ns|us|µs|ms|s|m|h))+")  # the library also takes days, and etcd does not
V2_FLAG = "enable-v2"
V2_NOTE = f"etcd runs with --{V2_FLAG}: keys of the v2 API are in no snapshot, and a restore removes them"
V2_REMOVED_IN = (3, 6, 0)  # later versions ignore the setting in a variable or a file


def is_same_value(one: str, other: str) -> bool:
    return one == other or normalize_flag_value(one) == normalize_flag_value(other)


def normalize_flag_value(value: str) -> object:
    """Normalize a value: URLs in any order, durations in seconds, paths without redundant parts."""
    text = value.strip()
    if text.startswith("['"):  # how backups of earlier versions recorded a list
        text = re.sub(r"[\[\]' ]", "", text)
    if "://" in text:
        return frozenset(normalize_url(each) for each in text.split(",") if each.strip())
    if text.startswith("/"):
        return normalize_path(text)
    if GO_DURATION.fullmatch(text):
        return durationpy.from_str(text).total_seconds()
    return BOOLEAN_VALUES.get(text.lower(), text)


def normalize_path(path: str) -> str:
    """Normalize an absolute path: no `.`, no `..`, no double or trailing slashes."""
    return f"/{normpath(path).lstrip('/')}"


def normalize_url(url: str) -> str:
    parts = urlsplit(url.strip())
    return f"{parts.scheme.lower()}://{parts.netloc.lower()}{parts.path.rstrip('/')}"


def serves_v2_api(flags: Mapping[str, str], version: str) -> bool:
    """Tell whether a member may hold keys of the v2 API. One of unknown version is taken by its flag."""
    removed = bool(version) and parse_vendor_version(version) >= V2_REMOVED_IN
    return is_same_value(flags.get(V2_FLAG, "false").lower(), "true") and not removed
