"""List what runs on a node, and which files each of those processes depends on."""

import re
import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.node.facts.processes import parse_service_name
from quorate.node.facts.static_pods import PODS_SCRIPT, parse_node_pods
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

# List the services and pods that run on a node, and what they depend on: files, and the node's API server.

CRASH_LOOP_S = 10.0  # a service that systemd has restarted counts as running after this time
PROPERTIES = "Id,Type,SubState,UnitFileState,TriggeredBy,NRestarts,ActiveEnterTimestampMonotonic"
INSTALLED_STATES = frozenset({"enabled", "enabled-runtime", "disabled", "linked"})
SILENCE_S = 20.0

_SERVICES = rf"""
export LC_ALL=C
read -r up _ </proc/uptime; printf 'uptime\t%s\n' "$up"
if all=$(systemctl list-units --type=service --state=running,activating,reloading --plain --no-legend); then
  printf 'systemd\tanswers\n'
  set -f; set -- $(printf '%s\n' "$all" | cut -d' ' -f1); set +f
  [ $# = 0 ] || {{ systemctl show --property={PROPERTIES} -- "$@"; echo; }}
fi
{PODS_SCRIPT}
"""
# A program is told from another version by its size; a hash of it would take ten times as long as all the rest.
_USE = r"""
use() {
  began=$(sed 's/.*) //' /proc/"$1"/stat 2>/dev/null | cut -d' ' -f20); [ -n "$began" ] || return
  mark=$(stat -L -c %s -- "$2" 2>/dev/null) || mark=missing
  [ "$mark" = missing ] || [ "$mark" -gt 1048576 ] || mark=$(sha256sum <"$2" | cut -c1-16)
  printf 'use\t%s\t%s\t%s\t%s\n' "$1" "$2" "$began" "$mark"
}
"""
NODE_GRACE_S = 50  # Kubernetes' default for how long a kubelet may be silent
DAEMON_SET_LABEL = "pod-template-generation"  # no other controller sets it

# Only the API server knows the labels of a pod. The kubelet's account may list the pods of its own node.
_KUBELET_PODS = rf"""p=$(pidof -s kubelet) || exit 0
f=$(tr '\0' '\n' </proc/"$p"/cmdline | awk '/^--kubeconfig$/{{getline; print}} sub(/^--kubeconfig=/,"")' | tail -n 1)
sed -n 's/^ *server: *//p' "$f" 2>/dev/null | head -n 1 | tr -d "\n\"'"; echo
ask() {{ timeout 9 kubectl --kubeconfig="$f" "$@" 2>/dev/null; }}
n=$(ask auth whoami -o 'jsonpath={{.status.userInfo.username}}') &&
  ask get pods -A --field-selector "spec.nodeName=${{n#system:node:}}" -l {DAEMON_SET_LABEL} \
    -o 'jsonpath={{range .items[*]}}daemon{{"\t"}}{{.metadata.uid}}{{"\n"}}{{end}}'
{PODS_SCRIPT}
true"""
PODS_QUERY = Command(("sh", "-c", _KUBELET_PODS, "pods"), silence_s=SILENCE_S)


@dataclass(frozen=True, slots=True)
class Service:
    """A service that runs or is starting. One that is `on_demand` ends by itself when it has nothing to do."""

    name: str
    running: bool
    on_demand: bool


@dataclass(frozen=True, slots=True)
class Pod:
    """A pod that the kubelet has begun. It runs if any of its containers does."""

    name: str  # NAMESPACE/NAME
    running: bool
    static: bool


@dataclass(frozen=True, slots=True)
class UsedFile:
    """A file as it is now, and when the process that uses it has started."""

    started: str  # in clock ticks since the boot
    fingerprint: str


@dataclass(frozen=True, slots=True)
class RunningServices:
    """`services` is None if systemd did not answer. `pods` is None if they were not listed."""

    services: tuple[Service, ...] | None
    pods: tuple[Pod, ...] | None
    used_files: dict[tuple[int, str], UsedFile]  # by process and path; without processes that have ended


def build_service_listing(uses: Iterable[tuple[int, str]] = ()) -> Command:
    """Build the command that prints what runs, and the state of each pair of a process and a path."""
    calls = (f"use {pid} {shlex.quote(path)}" for pid, path in uses)
    return Command(("sh", "-c", "\n".join([_SERVICES.strip(), _USE.strip(), *calls, "true"])), silence_s=SILENCE_S)


@contain_bad_output
def parse_service_listing(printed: str) -> RunningServices:
    rows = [line.split("\t") for line in printed.splitlines()]
    single = {row[0]: row[1] for row in rows if len(row) == 2}
    blocks = (dict(line.partition("=")[::2] for line in block.splitlines()) for block in printed.split("\n\n"))
    services = tuple(_parse_service(each, float(single.get("uptime", 0))) for each in blocks if "Id" in each)
    return RunningServices(
        services if "systemd" in single else None,
        _parse_pods(rows),
        {(int(row[1]), row[2]): UsedFile(row[3], row[4]) for row in rows if row[0] == "use" and len(row) == 5},
    )


def _parse_service(properties: dict[str, str], uptime_s: float) -> Service:
    active_s = uptime_s - int(properties.get("ActiveEnterTimestampMonotonic") or 0) / 1e6
    looping = int(properties.get("NRestarts") or 0) > 0 and 0 <= active_s < CRASH_LOOP_S
    return Service(
        name=properties["Id"],
        running=properties.get("SubState") in {"running", "reload"} and not looping,
        on_demand=properties.get("Type") in {"oneshot", "dbus"}
        or properties.get("UnitFileState") not in INSTALLED_STATES
        or bool(properties.get("TriggeredBy")),
    )


def _parse_pods(rows: list[list[str]]) -> tuple[Pod, ...] | None:
    found = parse_node_pods(rows)
    if found is None or not all(each.name for each in found if each.containers):
        return None
    pods = (Pod(each.title, running=bool(each.containers), static=each.is_static) for each in found if each.name)
    # While a pod is replaced it has two UIDs; the one that runs counts.
    return tuple({each.name: each for each in sorted(pods, key=lambda each: each.running)}.values())


@contain_bad_output
def parse_dependent_pods(printed: str, own_hosts: Collection[str]) -> tuple[str, ...] | None:
    """List the pods that a drain would move, if the kubelet asks one of these hosts; None if they are unknown.

    Since Kubernetes 1.33 kubeadm points the kubelet of a control-plane node at the API server beside it. When that
    one stops, the node counts as not ready, and its pods drop out of their Services until they are evicted.
    If the node has no `kubectl`, or its API server does not answer, the pods of DaemonSets are listed too.
    """
    server, _, listing = printed.partition("\n")
    if urlsplit(server.strip()).hostname not in own_hosts:
        return ()
    rows = [line.split("\t") for line in listing.splitlines()]
    if (pods := parse_node_pods(rows)) is None:
        return None
    daemons = {row[-1] for row in rows if row[0] == "daemon"}
    return tuple(sorted(each.title for each in pods if each.name and not each.is_static and each.uid not in daemons))


# Find the processes of a node that run or name given files, each with its unit or pod.
#
# A process names a file in an argument, in a variable, or in a configuration file that one of these names. Files are
# compared by inode as the process sees them, so links, relative paths and the mounts of a container make no
# difference.
# Only the names of settings leave the node, never their values.

RUNS = "(program)"  # in place of a setting: the process runs the file
_MARK = "quorate-file-users"
_POD_UID = re.compile(r"pod([0-9a-f_-]{32,36})")

# Reads `PID:TEXT` and prints `PID SETTING PATH` for each word that may be a wanted file or a configuration file.
# Other words are not looked up: one of them may lie on a network filesystem that hangs.
# Quorate's own commands have the paths in their arguments; they are told by _MARK or by their output markers.
_WORDS = r"""
BEGIN { n = split(ENVIRON["NAMES"], all, "\n"); for (i = 1; i <= n; i++) wanted[all[i]] = 1 }
/^[0-9]+:[ \t]*[#;]/ { next }
{
  at = index($0, ":"); pid = substr($0, 1, at - 1); text = substr($0, at + 1)
  if (text ~ /quorate-file-users|<\/%s>/) own[pid] = 1
  if (pid in own) next
  if (pid != last) flag = ""
  last = pid; setting = flag == "" ? "(argument)" : flag; flag = text ~ /^--?[A-Za-z][A-Za-z0-9_.-]*$/ ? text : ""
  if (match(text, /^[ \t"]*[A-Za-z_-][A-Za-z0-9_.-]*"?[ \t]*[=:]/)) {
    setting = substr(text, 1, RLENGTH - 1); gsub(/[ \t"]/, "", setting); text = substr(text, RLENGTH + 1)
  }
  if (setting == "_" || setting ~ /PWD$/) next
  n = split(text, words, /[][ \t\r"\047=,;:{}]+/)
  if (text ~ /^[^ ]*\/.* /) words[++n] = text
  for (i = 1; i <= n; i++) {
    name = words[i]; sub(/.*\//, "", name)
    if (name != "" && (name in wanted || name ~ /\.(pem|crt|cert?|key|ya?ml|json|toml|conf|cfg|ini)$/ ||
        setting ~ /^(--?config-file|ETCD_CONFIG_FILE)$/)) print pid "\t" setting "\t" words[i]
  }
}"""
_SCRIPT = rf"""
export LC_ALL=C; tab=$(printf '\t')
NAMES=$({{ printf '%s\n' "$0" "$@"; readlink -m -- "$@"; }} 2>/dev/null | sed 's,.*/,,'); export NAMES
words() {{ awk '{_WORDS}'; }}
locate() {{ case $word in /*) at=/proc/$p/root$word ;; *) at=/proc/$p/cwd/$word ;; esac; }}
report() {{
  printf 'use\t%s\t%s\t%s\n' "$p" "$1" "$2"
  printf 'process\t%s\t%s\t%s\n' "$p" "$(readlink /proc/"$p"/exe)" "$(tr '\n\t' '  ' </proc/"$p"/cgroup)"
}} 2>/dev/null
compare() {{ for f; do [ "$at" -ef "$f" ] && report "$setting" "$f"; done; }}
for d in /proc/[0-9]*; do p=${{d#/proc/}} at=$d/exe setting='{RUNS}'; compare "$@"; done
find /proc/[0-9]*/exe -maxdepth 0 -lname '* (deleted)' -printf '%h\t%l\n' 2>/dev/null |
  while IFS=$tab read -r d was; do
  p=${{d#/proc/}}
  for f; do [ "${{was% (deleted)}}" -ef "$f" ] && [ "$d/root" -ef / ] && report '{RUNS}' "$f"; done
done
grep -asHz '' /proc/[0-9]*/environ /proc/[0-9]*/cmdline | tr '\n\0' ' \n' | sed 's,^/proc/\([0-9]*\)/[a-z]*,\1,' |
  words | while IFS=$tab read -r p setting word; do
  locate; compare "$@"
  case $word in *.pem | *.crt | *.cer | *.cert | *.key) continue ;; esac
  [ -f "$at" ] && head -c 262144 "$at" 2>/dev/null | grep -I '' | sed "s/^/$p:/" | words |
    while IFS=$tab read -r p setting word; do locate; compare "$@"; done
done
for d in /var/log/pods/*_*_*; do printf 'pod\t%s\n' "${{d##*/}}"; done
"""


@dataclass(frozen=True, slots=True)
class FileUse:
    """A file as it was asked for, and the flag, variable or key of a configuration file that names it; or RUNS."""

    path: str
    setting: str


@dataclass(frozen=True, slots=True)
class FileUser:
    """A process that runs or names some of the files."""

    pid: int
    program: str  # the name of its executable
    uses: tuple[FileUse, ...]
    unit: str = ""  # the system service that it belongs to
    pod: str = ""  # NAMESPACE/NAME; the pod's UID if its name is unknown

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(each.path for each in self.uses))

    @property
    def title(self) -> str:
        """The name by which a person finds the process."""
        return self.unit or (f"pod {self.pod}" if self.pod else f"{self.program} (process {self.pid})")

    def runs(self, path: str) -> bool:
        return FileUse(path, RUNS) in self.uses


def build_user_listing(paths: Iterable[str]) -> Command:
    """Build the command that prints the users of these files. It changes nothing, and needs root to see them all."""
    return Command(("sh", "-c", f"{_SCRIPT.strip()}\ntrue", _MARK, *dict.fromkeys(paths)))


@contain_bad_output
def parse_file_users(printed: str) -> tuple[FileUser, ...]:
    """Parse the listing. A process that has ended meanwhile is left out."""
    rows = [line.split("\t") for line in printed.splitlines()]
    pods = {
        uid.replace("-", ""): f"{namespace}/{name}"
        for row in rows
        if row[0] == "pod" and len(row) == 2 and row[1].count("_") == 2
        for namespace, name, uid in [row[1].split("_")]
    }
    processes = {row[1]: (row[2], row[3]) for row in rows if row[0] == "process" and len(row) == 4 and row[2]}
    return tuple(
        FileUser(
            pid=int(pid),
            program=PurePosixPath(executable.removesuffix(" (deleted)")).name,
            uses=tuple(dict.fromkeys(FileUse(r[3], r[2]) for r in rows if r[:2] == ["use", pid] and len(r) == 4)),
            unit="" if _POD_UID.search(cgroup) else parse_service_name(cgroup),
            pod=_find_pod(cgroup, pods),
        )
        for pid, (executable, cgroup) in sorted(processes.items(), key=lambda each: int(each[0]))
    )


def _find_pod(cgroup: str, pods: dict[str, str]) -> str:
    """Find a pod by its UID, which is in the name of its cgroup and in that of its directory of logs."""
    found = _POD_UID.search(cgroup)
    return pods.get(re.sub("[_-]", "", found[1]), found[1]) if found else ""
