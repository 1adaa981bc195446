"""List the services and pods that run on a node, and what they depend on: files, and the node's API server."""

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.node.facts.node_pods import PODS_SCRIPT, parse_node_pods
from quorate.remote.command import Command
from quorate.remote.node_output import contain_bad_output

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
