"""Find a cluster's programs on a node and what runs each: a unit of any name, or a static pod's manifest."""

import base64
import re
import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

import yaml

from quorate.common.advice import advise
from quorate.common.yaml_reader import load_typed_yaml

ETCD_PROGRAM = "etcd"
API_SERVER_PROGRAM = "kube-apiserver"
CLUSTER_PROGRAMS = (ETCD_PROGRAM, API_SERVER_PROGRAM, "kube-controller-manager", "kube-scheduler")
KUBELET_UNIT = "kubelet.service"
KUBELET_KUBECONFIG = "/etc/kubernetes/kubelet.conf"  # `kubeadm join` writes it, and `kubeadm reset` deletes it
ETCD_TOOLS = ("etcdutl", "etcdctl")
FENCED_SUFFIX = ".quorate-fenced"

# One line per process. The cgroup names its unit, so that wrappers and unusual names are found too.
_RUNNING = r"""
for n in %s; do for p in $(pidof "$n"); do
  printf 'program\t%%s\t%%s\t%%s\t%%s\t' "$n" "$p" "$(readlink /proc/"$p"/cwd)" "$(tr '\n\t' '  ' </proc/"$p"/cgroup)"
  tr '\0' '\037' </proc/"$p"/cmdline; echo
done; done
"""
KEEPALIVED_SCRIPT = r"""
for p in $(pidof keepalived); do printf 'keepalived\t%s\t%s\n' "$p" "$(tr '\n\t' '  ' </proc/"$p"/cgroup)"; done
"""
# Without a process, find units by the program in ExecStart. A name below *.wants is an instance of a template.
_UNITS = r"""
u=$(for d in /etc/systemd/system /run/systemd/system /usr/local/lib/systemd/system /usr/lib/systemd/system \
  /lib/systemd/system; do
  grep -lsE '^[[:space:]]*ExecStart=.*(%s)' "$d"/*.service "$d"/*.service.d/*.conf "$d"/*.wants/*.service
  [ -f "$d/etcd.service" ] && echo "$d/etcd.service"
done | sed 's,\.d/[^/]*$,,; s,.*/,,' | grep -v '@\.service$' | sort -u)
[ -z "$u" ] || { echo; systemctl show --property=%s -- $u | %s; }
"""
_MANIFESTS = r"""
d=$(sed -n 's/^staticPodPath:[[:space:]]*"\{0,1\}\([^"]*\)"\{0,1\}$/\1/p' /var/lib/kubelet/config.yaml 2>/dev/null)
d=${d:-/etc/kubernetes/manifests}; d=${d%%/}
for f in "$d"/* "${d%%/*}"/*%s; do
  [ -f "$f" ] && printf 'manifest\t%%s\t%%s\t%%s\n' "$d" "$f" "$(base64 -w0 "$f")"
done
"""
_TOOLS = r"""
e=$(pidof etcd); e=$(readlink /proc/"${e%%%% *}"/exe)
for t in %s; do
  asked=: last=
  for f in "$(command -v $t)" /usr/local/bin/$t /usr/bin/$t /usr/sbin/$t /opt/bin/$t /opt/etcd/$t "${e%%/*}/$t"; do
    case $asked in *:"$f":*) continue ;; esac
    asked=$asked$f:
    [ -x "$f" ] || continue
    [ "$f" -ef "$last" ] || { last=$f; v=$("$f" version 2>/dev/null | head -n 1); }
    printf 'tool\t%%s\t%%s\n' "$f" "$v"
  done
done
"""


@dataclass(frozen=True, slots=True)
class NodeProcess:
    program: str
    pid: int
    cwd: str
    cgroup: str
    argv: tuple[str, ...]

    @property
    def in_pod(self) -> bool:
        return "kubepods" in self.cgroup

    @property
    def unit(self) -> str:
        return parse_service_name(self.cgroup)


def parse_service_name(cgroup: str) -> str:
    """Return the service that runs a process, the last part of its cgroup; "" in a container or a login session."""
    found = re.findall(r"/([^/\s]+\.service)(?=\s|$)", cgroup)
    return found[-1] if found and "user@" not in cgroup else ""


@dataclass(frozen=True, slots=True)
class PodManifest:
    """The manifest of a static pod with one of the programs.

    `path` is where the kubelet reads it, even while it is parked.
    """

    path: str
    program: str
    container: str
    argv: tuple[str, ...]
    mounts: tuple[tuple[str, str], ...] = ()  # (in the container, on the host)
    image: str = ""
    environment: tuple[tuple[str, str], ...] = ()
    pod: str = ""  # the name that it gives to its pod
    probe_s: float = 0.0  # how long its liveness probe may fail before the kubelet kills it; 0 = it has none

    def on_host(self, path: str) -> str:
        """Translate a path in the container to the path on the node; unchanged if it is not on a mount."""
        fitting = [each for each in self.mounts if PurePosixPath(path).is_relative_to(each[0])]
        if not fitting:
            return path
        inside, outside = max(fitting, key=lambda each: len(each[0]))
        return str(PurePosixPath(outside) / PurePosixPath(path).relative_to(inside))


@dataclass(frozen=True, slots=True)
class NodePrograms:
    processes: tuple[NodeProcess, ...] = ()
    manifests: tuple[PodManifest, ...] = ()


def build_process_script() -> str:
    """Build a POSIX shell script that lists running processes, and the manifests that would start them."""
    return _RUNNING % " ".join(CLUSTER_PROGRAMS) + _MANIFESTS % FENCED_SUFFIX


def build_program_script(properties: str) -> str:
    """Extend the process script by units that would start the programs, and by etcd's tools.

    It takes a node twice as long.
    """
    return "\n".join(
        [
            build_process_script(),
            _TOOLS % " ".join(ETCD_TOOLS),
            _UNITS % ("|".join(CLUSTER_PROGRAMS), properties, MASK_SECRETS),
        ]
    )


def parse_programs(rows: list[list[str]]) -> NodePrograms:
    return NodePrograms(
        tuple(
            NodeProcess(r[1], int(r[2]), r[3], r[4].strip(), tuple(r[5].rstrip("\x1f").split("\x1f")))
            for r in rows
            if r[0] == "program" and len(r) == 6
        ),
        tuple(
            dict.fromkeys(
                each
                for r in rows
                if r[0] == "manifest" and len(r) == 4
                for each in parse_pod_manifest(get_manifest_path(r[1], r[2]), r[3])
            )
        ),
    )


def get_manifest_path(folder: str, path: str) -> str:
    """Return the path at which the kubelet reads a manifest, which may be parked beside that directory."""
    return f"{folder}/{PurePosixPath(path).name.removesuffix(FENCED_SUFFIX)}"


def parse_pod_manifest(path: str, text: str) -> tuple[PodManifest, ...]:
    """Parse the cluster's programs in a manifest; none if it has no such program or is not a manifest."""
    try:
        document = load_typed_yaml(base64.b64decode(text).decode())
        spec, name = document["spec"], str((document.get("metadata") or {}).get("name", ""))
        volumes = {each["name"]: each.get("hostPath", {}).get("path", "") for each in spec.get("volumes", ())}
        found = [_parse_container(path, name, each, volumes) for each in spec["containers"]]
    except ValueError, KeyError, TypeError, AttributeError, yaml.YAMLError:
        return ()
    return tuple(each for each in found if each.program in CLUSTER_PROGRAMS)


def _parse_container(path: str, pod: str, container: dict[str, Any], volumes: dict[str, str]) -> PodManifest:
    """Parse a container.

    Without a command it runs the one of its image, so the program is taken from the container's name.
    """
    given = {str(each["name"]): str(each["value"]) for each in container.get("env") or () if "value" in each}
    words = (*(container.get("command") or [container["name"]]), *(container.get("args") or ()))
    argv = tuple(re.sub(r"\$\((\w+)\)", lambda found: given.get(found[1], found[0]), str(word)) for word in words)
    mounts = tuple(
        (str(each["mountPath"]), volumes[each["name"]])
        for each in container.get("volumeMounts", ())
        if volumes.get(each["name"])
    )
    return PodManifest(
        path=path,
        program=PurePosixPath(argv[0]).name,
        container=str(container["name"]),
        argv=argv,
        mounts=mounts,
        image=str(container.get("image", "")),
        environment=tuple(given.items()),
        pod=pod,
        probe_s=compute_probe_patience_s(container.get("livenessProbe") or {}),
    )


def compute_probe_patience_s(probe: dict[str, Any]) -> float:
    """Compute the time between the first failure and the last one, with the kubelet's defaults."""
    return float((int(probe.get("failureThreshold", 3)) - 1) * int(probe.get("periodSeconds", 10))) if probe else 0.0


# Recognise a unit that starts etcd in a container. Such an etcd may outlive a stop of its unit.

RUNTIMES = ("docker", "docker-compose", "podman", "nerdctl", "ctr", "rkt")
NEEDS_PAGE = advise("page", "needs", comment="says how etcd has to be run")

# The command of each unit, and the scripts in it without comments, are searched for a line that starts a container.
_SEARCH = r"""
for u in UNITS; do
  w=$(systemctl show -p ExecStart --value -- "$u" | sed -n 's/.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p')
  { printf '%s\n' "$w"; for f in $w; do
    case "$f" in /*) [ -f "$f" ] && [ "$(head -c 2 "$f" | tr -d '\0')" = '#!' ] && head -c 65536 "$f" ;; esac
  done; } | awk -v unit="$u" '
    /^[ \t]*#/ {next}
    sub(/\\$/, "") {line = line $0; next}
    {line = ";" tolower(line $0) " "; gsub(/[\t"{}]/, " ", line)}
    {sub(/sdnotify-proxy +[^ ]+ /, ";", line)}
    match(line, /([;|&(]| exec| sudo| -c|;exec|;sudo) *([^ ]*\/|\$ *)?(RUNTIMES) ([^;|&]* )?(run|start|up) /) {
      line = substr(line, RSTART); match(line, /(RUNTIMES) /)
      print "runtime\t" unit "\t" substr(line, RSTART, RLENGTH - 1); exit}
    {line = ""}'
done
"""


def build_runtime_script(units: tuple[str, ...]) -> str:
    """Build a POSIX shell script that prints the container runtime of each unit that has one."""
    return _SEARCH.replace("RUNTIMES", "|".join(RUNTIMES)).replace("UNITS", shlex.join(units)) if units else ""


def parse_runtimes(rows: list[list[str]]) -> dict[str, str]:
    return {row[1]: row[2] for row in rows if row[0] == "runtime" and len(row) == 3}


# Hide tokens and passwords in the settings of units before they leave the node, because sudo may record a probe.
# The tokens in etcd's own flags are no secrets, and stay.

_VARIABLES = (
    "(K3S|RKE2|K0S)_([A-Z_]*TOKEN|DATASTORE_ENDPOINT|VPN_AUTH)|ETCDCTL_USER"
    "|[A-Z0-9_]*(PASSWORD|CLIENT_SECRET|SECRET_KEY|ACCESS_KEY|SESSION_TOKEN)"
)
_FLAGS = "(agent-)?token|[a-z0-9-]*(password|secret-key|access-key|session-token)|vpn-auth|datastore-endpoint"
_VALUE = r"""("[^"]*"|'[^']*'|[^ "'$;]*)"""
_RULES = (
    # No probe needs the arguments of K3s or RKE2. `read_server_state` reads them with consent.
    r"s/([ \/=](k3s|rke2) (server|agent)) .* ; ignore_errors=/\1 ; ignore_errors=/",
    rf"/k3s|rke2/ s/( -t[= ]+){_VALUE}/\1hidden/g",
    rf"s/((^|[ \t])--?({_FLAGS})[= ]+){_VALUE}/\1hidden/g",
    rf"s/(({_VARIABLES})=){_VALUE}/\1hidden/g",
)
MASK_SECRETS = shlex.join(("sed", "-E", ";".join(_RULES)))  # a filter, as shell text
