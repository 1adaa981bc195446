"""How etcd or a part of the control plane is set up on a node: its flags, the files that they name, its mounts."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from quorate.etcd.members import get_minor_version
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.programs.restore_tool import parse_image_version
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

MISSING, NOT_MOUNTED = "is missing", "is not mounted into the pod"  # in place of a file's hash
FILE_FLAGS = re.compile(r"(file|config)$")  # their values may be relative paths
LOG_FLAGS = re.compile(r"log-(path|file|outputs?)$")  # they name files that the process writes
OVERRIDES_FLAG = "etcd-servers-overrides"  # its resources count; its lists of members grow with every node
# kubeadm mounts those directories of the system's authorities that the node's distribution has.
SYSTEM_MOUNTS = re.compile(r"^/etc/pki(/|$)|/ca-certificates$")

# Line ends are left out of a hash: editors and templates differ in them, and no program that reads these files does.
_QUERY = r"""for f; do
  case $f in
    program:*) printf '%s\t%s\n' "$f" "$("${f#program:}" --version 2>/dev/null | head -n 1)" ;;
    *) [ ! -f "$f" ] || printf '%s\t%s\n' "$f" "$(tr -d '\r\n' <"$f" | sha256sum | cut -c1-64)" ;;
  esac
done"""


@dataclass(frozen=True, slots=True)
class NamedFile:
    """A file that a flag names. The contents stay on the node."""

    path: str
    sha256: str  # or MISSING, or NOT_MOUNTED

    @property
    def usable(self) -> bool:
        return self.sha256 not in {MISSING, NOT_MOUNTED}


@dataclass(frozen=True, slots=True)
class ProcessSetup:
    flags: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, tuple[NamedFile, ...]] = field(default_factory=dict)  # by flag
    mounts: frozenset[str] = frozenset()  # paths in the container
    version: str = ""  # minor version of a Kubernetes program
    unknown: str = ""  # why the flags are not known


def build_setup_query(units: Mapping[str, UnitState]) -> Command:
    """Print the hash of each file that these processes name, and the version of each program. `units` are by role."""
    paths = (path for role, unit in units.items() for _, path, _ in list_named_paths(role, unit))
    programs = filter(None, (get_program_key(role, unit) for role, unit in units.items()))
    return Command(("sh", "-c", _QUERY, "setup", *dict.fromkeys((*paths, *programs))))


@contain_bad_output
def parse_setup_answers(printed: str) -> dict[str, str]:
    return {key: value for key, _, value in (line.partition("\t") for line in printed.splitlines())}


def build_process_setup(
    role: str, unit: UnitState, answers: Mapping[str, str], provided: Collection[str] = ()
) -> ProcessSetup:
    """Build the setup from the answers to `build_setup_query`. The files in `provided` will arrive with the join."""
    if not unit.flags or not (unit.whole or unit.state == "active"):
        installed = unit.load == "loaded"
        return ProcessSetup(
            unknown=f"the flags of {unit.unit} cannot be read" if installed else f"it has no {unit.unit}"
        )
    files = defaultdict(list)
    for flag, path, visible in list_named_paths(role, unit):
        if path not in provided:
            files[flag].append(NamedFile(path, answers.get(path, MISSING) if visible else NOT_MOUNTED))
    mounts = unit.manifest.mounts if unit.manifest else ()
    image_version = parse_image_version(unit.manifest.image) if unit.manifest and role != ETCD_PROGRAM else ""
    version = image_version or answers.get(get_program_key(role, unit), "").removeprefix("Kubernetes v")
    return ProcessSetup(
        flags=read_flags(role, unit),
        files={flag: tuple(found) for flag, found in files.items()},
        mounts=frozenset(inside for inside, _ in mounts if not SYSTEM_MOUNTS.search(inside)),
        version=get_minor_version(version),
    )


def get_program_key(role: str, unit: UnitState) -> str:
    """Return the query for the version of a Kubernetes program; "" for etcd, a pod, or a wrapper."""
    program = unit.argv[0] if unit.argv and not get_process(unit.unit).runs_from_image else ""
    return f"program:{program}" if role != ETCD_PROGRAM and PurePosixPath(program).name == role else ""


def read_flags(role: str, unit: UnitState) -> dict[str, str]:
    """Return the flags that have a value, each under one name."""
    flags = unify_etcd_flags(unit.flags) if role == ETCD_PROGRAM else join_repeated_flags(unit.argv)
    if overrides := flags.get(OVERRIDES_FLAG):
        flags[OVERRIDES_FLAG] = ",".join(each.partition("#")[0] for each in overrides.split(","))
    return {flag: value for flag, value in flags.items() if value}


def unify_etcd_flags(flags: Mapping[str, str]) -> dict[str, str]:
    """Give one name to an experimental flag and to the flag or feature gate that replaces it in etcd 3.6."""
    unified = {flag.removeprefix("experimental-"): value for flag, value in flags.items()}
    for gate in filter(None, unified.pop("feature-gates", "").split(",")):
        name, _, value = gate.strip().partition("=")
        unified[re.sub(r"(?<=[a-z])(?=[A-Z])", "-", name).lower()] = value
    return unified


def join_repeated_flags(argv: tuple[str, ...]) -> dict[str, str]:
    """Parse the arguments of a Kubernetes program, which takes several keys or issuers by repeating a flag."""
    values = defaultdict(list)
    for word in argv[1:]:
        name, equals, value = word.partition("=")
        if name.startswith("-") and equals:
            values[name.lstrip("-")].append(value)
    repeated = {flag: ",".join(sorted(set(found))) for flag, found in values.items() if len(found) > 1}
    return parse_arguments(argv) | repeated


def list_named_paths(role: str, unit: UnitState) -> Iterator[tuple[str, str, bool]]:
    """List flag, path on the node, and whether the process can see that path."""
    for flag, values in read_flags(role, unit).items():
        for value in () if LOG_FLAGS.search(flag) else values.split(","):
            if (value.startswith("/") or FILE_FLAGS.search(flag)) and (path := unit.directory(value)):
                mounts = unit.manifest.mounts if unit.manifest else (("/", "/"),)
                inside = PurePosixPath(unit.folder or "/", value)
                yield flag, path, any(inside.is_relative_to(mount) for mount, _ in mounts)
