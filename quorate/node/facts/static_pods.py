"""Find the pods of a node, and read the state of its static pods, without a client of the container runtime."""

import re
import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.node.facts.processes import FENCED_SUFFIX
from quorate.remote.command import Command

# Read the state of static pods: the manifest in the kubelet's directory, and the pod's processes.

# The kubelet's start is printed in seconds since 1970, like the change time of a file.
_KUBELET_START = r"""k=$(pidof -s kubelet) && awk -v now="$(date +%s.%N)" '
  FILENAME == "/proc/uptime" {printf "kubelet\t%.2f\n", now - $1 + started / 100; next}
  {started = $22}' "/proc/$k/stat" /proc/uptime 2>/dev/null"""

# Images in containerd's namespace for the kubelet's containers. Nothing without ctr, which is needed to copy programs
# out. ctr waits 10 s for a missing socket. It is still asked then, because it may be a wrapper with another address.
IMAGES_SCRIPT = r"""w=; [ -S "${CONTAINERD_ADDRESS:-/run/containerd/containerd.sock}" ] || w=--connect-timeout=1s
ctr $w --namespace k8s.io images ls -q 2>/dev/null | sed 's/^/image\t/'
"""


@dataclass(frozen=True, slots=True)
class PodState:
    """State of one static pod: where its manifest is, whether its container runs, whether the kubelet has it."""

    there: bool
    parked: bool
    running: bool | None  # None if the pods were not listed
    sandbox: bool | None  # the kubelet has not finished with the pod
    moved: bool = False  # changed after the kubelet's start, so the kubelet may not have noticed yet
    name: str = ""  # of the pod
    uids: tuple[str, ...] = ()  # of the pods that are known to be this one; two while an edit replaces it
    has_restarts: bool = False  # the running kubelet has restarted such a container, and has not removed it

    @property
    def sub(self) -> str:
        return "running" if self.running else "dead"

    @property
    def state(self) -> str:
        """State in systemd's words, so that units and static pods can be handled alike.

        A kubelet that started while no API server answered keeps the sandbox of a pod whose manifest is gone. The
        sandbox counts only while that kubelet could start a container in it: not if it never saw the manifest.
        """
        if self.running is None or self.sandbox is None:
            return "unknown"
        if self.there:
            return "active" if self.running else "activating"
        return "deactivating" if self.running or (self.sandbox and self.moved) else "inactive"


def get_parked_path(manifest: str) -> str:
    """Return the path of a parked manifest: beside the kubelet's directory, on the same filesystem, but not read."""
    path = PurePosixPath(manifest)
    return str(path.parent.parent / f"{path.name}.quorate-fenced")


def get_container_name(manifest: str) -> str:
    """Return the container's name: kubeadm names the file after it."""
    return PurePosixPath(manifest).stem


def build_pod_script(manifests: tuple[str, ...]) -> str:
    """Build a POSIX shell script that prints where each manifest is, then the pods of the node."""
    lines = [
        rf"""printf 'pod\t%s\t' {q}; [ -e {q} ] && printf there; printf '\t'; [ -e {p} ] && printf parked; echo"""
        for manifest in manifests
        for q, p in [(shlex.quote(manifest), shlex.quote(get_parked_path(manifest)))]
    ]
    folders = dict.fromkeys(shlex.quote(str(PurePosixPath(manifest).parent)) for manifest in manifests)
    lines += [rf"""printf 'beside\t%s\n' {folder}/* {folder}/../*{FENCED_SUFFIX}""" for folder in folders]
    lines += [rf"""grep -hs -m 1 '^  name: ' {folder}/* | tr -d " \"'" | tr : '\t'""" for folder in folders]
    files = shlex.join(path for manifest in manifests for path in (manifest, get_parked_path(manifest)))
    changes = rf"stat --printf 'changed\t%n\t%.Z\n' -- {files} 2>/dev/null"
    return "\n".join([*lines, changes, _KUBELET_START, PODS_SCRIPT, RESTARTS_SCRIPT])


def build_manifest_script(manifests: tuple[str, ...]) -> str:
    """Build a POSIX shell script that prints every manifest in the kubelet's directory, and the parked ones.

    For a pod without a process they are the source of its flags.
    """
    folders = dict.fromkeys(str(PurePosixPath(manifest).parent) for manifest in manifests)
    lines = []
    for folder in folders:
        aside = shlex.join(get_parked_path(each) for each in manifests if str(PurePosixPath(each).parent) == folder)
        lines.append(
            rf"""for f in {shlex.quote(folder)}/* {aside}; do
  [ -f "$f" ] && printf 'manifest\t%s\t%s\t%s\n' {shlex.quote(folder)} "$f" "$(head -c 65536 "$f" | base64 -w0)"
done"""
        )
    return "\n".join(lines)


def parse_pods(rows: list[list[str]]) -> dict[str, PodState]:
    """Parse the script's output into pod states by manifest."""
    only = {row[0]: row[1] for row in rows if len(row) == 2}
    pods = parse_node_pods(rows)
    changed = {row[1]: float(row[2]) for row in rows if row[0] == "changed" and len(row) == 3}
    started = float(only.get("kubelet", "inf"))  # infinity if no kubelet runs: it has noticed nothing
    files = (row[1].removesuffix(FENCED_SUFFIX) for row in rows if row[0] == "beside" and len(row) == 2)
    pod_names = (row[1] for row in rows if row[0] == "name" and len(row) == 2)  # a file may have another name
    beside = frozenset((*map(get_container_name, files), *pod_names))
    restarts = [row[1] for row in rows if row[0] == "pod-restart" and len(row) == 3 and float(row[2]) >= started]
    found = {}
    for row in rows:
        if row[0] == "pod" and len(row) == 4:
            container = get_container_name(row[1])
            mine = _select_pods(pods or (), container, beside)
            # A pod whose logs were deleted has no name. It may be this one, so it counts, but it gets no signal.
            unnamed = [each for each in pods or () if each.is_static and not each.name]
            is_running = any(container in each.containers for each in (*mine, *unnamed))
            found[row[1]] = PodState(
                there=row[2] == "there",
                parked=row[3] == "parked",
                running=None if pods is None else is_running,
                sandbox=None if pods is None else bool(mine),
                moved=max((changed.get(path, 0.0) for path in (row[1], get_parked_path(row[1]))), default=0.0)
                >= started,
                name=mine[0].name if mine else "",
                uids=tuple(each.uid for each in mine),
                has_restarts=any(PurePosixPath(each).parent.name == container for each in restarts),
            )
    return found


def _select_pods(pods: tuple[NodePod, ...], name: str, beside: frozenset[str]) -> list[NodePod]:
    """Select the pods of a manifest. The name of a static pod is that of its manifest and its node.

    If `beside` contains `etcd-events`, `etcd-events-a` belongs to that one, not to `etcd`.
    """
    others = tuple(f"{each}-" for each in beside if each.startswith(f"{name}-"))
    return [
        each
        for each in pods
        if each.is_static
        and each.namespace == SYSTEM_NAMESPACE
        and each.name.startswith(f"{name}-")
        and not each.name.startswith(others)
    ]


# Find the pods of a node, their processes and their logs, without a client of the container runtime.
#
# The kubelet leaves the same traces with every runtime:
#
# - The cgroup of each process of a pod has the pod's UID in its name. One process holds the pod's sandbox.
# - Each container has a mount of its termination log, from a path with the UID and the container's name. On a full
#   disk the kubelet leaves that mount out. The containers of the control plane have the names of their programs.
# - The directory of a pod's logs is named `NAMESPACE_NAME_UID`.
# - The UID of a static pod is a hash. Those that an API server gives have dashes.

SYSTEM_NAMESPACE = "kube-system"
POD_LOGS = "/var/log/pods"
STOP_MARK = "stop-container"
_CGROUP_UID = re.compile(r"pod([0-9a-f_-]{32,})(?:\.slice)?$")

_FIND_LOGS = rf"""logs=$(sed -n 's/^podLogsDir:[ "]*\([^"]*\).*/\1/p' /var/lib/kubelet/config.yaml 2>/dev/null)
logs=${{logs:-{POD_LOGS}}}"""
# The first UID in a cgroup counts: a pod may contain a cluster of its own. systemd writes `_` for each dash.
_PROCESSES = r"""
match($0, /[-\/]pod[0-9a-f][0-9a-f_-]+/) && !seen[$3]++ {
  uid = substr($0, RSTART + 4, RLENGTH - 4); gsub(/_/, "-", uid)
  mark = "/" uid "/containers/"; mounts = "/proc/" $3 "/mountinfo"; name = ""
  while (name == "" && (getline line <mounts) > 0)
    if (at = index(line, mark)) { name = substr(line, at + length(mark)); sub(/\/.*/, "", name) }
  close(mounts); comm = "/proc/" $3 "/comm"
  if (name == "" && uid !~ /-/ && (getline line <comm) > 0 && line ~ /^(etcd$|kube-)/)
    name = line == "kube-controller" ? line "-manager" : line
  close(comm); print "pod-process\t" uid "\t" name
}
END { print "pod-end\t1" }"""
# CRI-O keeps no process for a sandbox. There the pod's cgroup counts, which the kubelet removes about a second later.
PODS_SCRIPT = rf"""{_FIND_LOGS}
printf 'pod-logs\t%s\n' "$logs"/*_*_*
printf 'pod-home\t%s\n' /var/lib/kubelet/pods/*
! pidof -s crio >/dev/null || for c in /sys/fs/cgroup /sys/fs/cgroup/pids; do
  printf 'pod-cgroup\t%s\n' "$c"/kubepods*/*pod[0-9a-f]* "$c"/kubepods*/*/*pod[0-9a-f]*
done
grep -sH kubepods /proc/[0-9]*/cgroup | awk -F/ '{_PROCESSES}'"""

# After PODS_SCRIPT: when each container that the kubelet has restarted last wrote. Its log is named by its number.
RESTARTS_SCRIPT = (
    rf"""stat -L --printf 'pod-restart\t%n\t%Y\n' "$logs"/{SYSTEM_NAMESPACE}_*/*/[1-9]*.log 2>/dev/null"""
)

# The processes are listed anew for each signal, so that a process id that was used again gets none.
_STOP = r"""name=$1 tenths=$2; shift 2
list() { for uid; do for f in $(grep -lsF "pod$uid" /proc/[0-9]*/cgroup); do
  f=${f%/*}
  { grep -qsF "/$uid/containers/$name/" "$f/mountinfo" || grep -qsxF "$(printf %.15s "$name")" "$f/comm"; } &&
    echo "${f#/proc/}"
done; done; }
wait_for_end() { for p in $pids; do
  while [ -e "/proc/$p" ] && [ $((tenths -= 1)) -ge 0 ]; do sleep 0.1; done
done; }
[ "$tenths" = 0 ] || { pids=$(list "$@"); kill -s TERM $pids 2>/dev/null; wait_for_end; }
pids=$(list "$@") tenths=20; kill -s KILL $pids 2>/dev/null; wait_for_end; true"""

# A runtime writes `TIME STREAM TAG ` before each line. Docker wraps the line in JSON instead.
_UNWRAP = (
    r"""sed -E -e 's/^[^ ]+ std(out|err) [FP] //' -e '/^[{]"log":"/{"""
    r"""s/^[{]"log":"//; s/(\\n)?","stream":.*//; s/\\(["\\])/\1/g;}'"""
)


@dataclass(frozen=True, slots=True)
class NodePod:
    """A pod that the kubelet has not finished with. Namespace and name are "" if its logs were deleted."""

    uid: str
    namespace: str
    name: str
    containers: frozenset[str]  # the names of those that run

    @property
    def is_static(self) -> bool:
        return "-" not in self.uid

    @property
    def title(self) -> str:
        return f"{self.namespace}/{self.name}"


def parse_node_pods(rows: list[list[str]]) -> tuple[NodePod, ...] | None:
    """Parse the output of PODS_SCRIPT; None if it has not run. Pods of another kubelet, as of kind, are left out."""

    def list_names(kind: str) -> list[str]:
        return [row[1].rpartition("/")[2] for row in rows if row[0] == kind and len(row) == 2]

    if not list_names("pod-end"):
        return None
    directories = list_names("pod-logs")
    names = {parts[2]: (parts[0], parts[1]) for each in directories if len(parts := each.split("_")) == 3}
    cgroups = filter(None, map(_CGROUP_UID.search, list_names("pod-cgroup")))
    processes = [(row[1], row[2]) for row in rows if row[0] == "pod-process" and len(row) == 3]
    uids = {each[1].replace("_", "-") for each in cgroups} | {uid for uid, _ in processes}
    return tuple(
        NodePod(uid, *names.get(uid, ("", "")), frozenset(name for its, name in processes if its == uid and name))
        for uid in sorted(uids & {*names, *list_names("pod-home")})
    )


def build_container_stop(container: str, uids: tuple[str, ...], grace_s: float) -> Command:
    """End one container of these static pods, and kill it after the grace period. One that is gone is no failure."""
    return Command(("sh", "-c", _STOP, STOP_MARK, container, f"{round(grace_s) * 10}", *uids))


def build_log_script(containers: tuple[str, ...], *, runs: int, lines: int) -> str:
    """Build shell text that prints the last lines of the newest runs of these containers, the newest at the end."""
    files = " ".join(f'"$logs"/{format_log_pattern(SYSTEM_NAMESPACE, f"{each}-*", each)}' for each in containers)
    newest = f"ls -tL {files} 2>/dev/null | head -n {runs} | tac"
    return f'{_FIND_LOGS}\n{newest} | while read -r f; do tail -n {lines} "$f"; done | {_UNWRAP}'


def format_log_pattern(namespace: str, pod: str, container: str) -> str:
    """Format the pattern of log files below POD_LOGS. The names may contain `*`."""
    return f"{_quote_pattern(f'{namespace}_{pod}_*/{container}')}/*.log"


def format_log_advice(namespace: str, pod: str, container: str = "*") -> str:
    """Format shell text for a person that prints the end of a pod's logs."""
    return f"tail -n 50 {POD_LOGS}/{format_log_pattern(namespace, pod, container)}"


def format_restart_advice(namespace: str, pod: str) -> str:
    """Format shell text for a person that ends the containers of a pod. The kubelet starts them again.

    The mounts of a pod can propagate to the host, so they only tell its containers from its other processes.
    """
    directories = f"{POD_LOGS}/{shlex.quote(f'{namespace}_{pod}')}_*"
    in_pod = 'grep -ls "pod$(echo "${d##*_}" | tr - .)" /proc/[0-9]*/cgroup | sed s/cgroup/mountinfo/'
    in_container = 'xargs -r grep -lsF "/${d##*_}/containers/"'
    pids = f"p=$(for d in {directories}; do {in_pod} | {in_container}; done | cut -d/ -f3)"
    return f"{pids}; kill $p || exit; sleep 5; kill -KILL $p 2>/dev/null || true"


def _quote_pattern(pattern: str) -> str:
    return "*".join(part and shlex.quote(part) for part in pattern.split("*"))


# Recognise the static pods that serve the virtual IP of a control plane.

PROGRAMS = "kube-vip|keepalived|haproxy|nginx"
# Python and `grep -E` read these patterns alike.
IMAGE_LINE = f"""image["']?: *["']?([^ ]*/)?({PROGRAMS})(-alpine|-debian|-iptables|-ubuntu)?([:@"' ]|$)"""
HOST_NETWORK_LINE = """hostNetwork["']?: *true"""  # a web server has the same image, but a network of its own


def is_endpoint_pod(manifest: bytes | None) -> bool:
    return all(re.search(each.encode(), manifest or b"", re.MULTILINE) for each in (IMAGE_LINE, HOST_NETWORK_LINE))


def has_endpoint_name(path: str) -> bool:
    """Judge a manifest by its name, where only the list of a bundle's files is known."""
    return bool(re.search(rf"/({PROGRAMS})(-proxy)?\.ya?ml$", path))


def build_endpoint_pod_listing(directory: str) -> Command:
    """Print the paths of these manifests in the kubelet's directory, one on each line."""
    script = 'for path in "$0"/*; do grep -qsE -- "$2" "$path" && grep -lsE -- "$1" "$path"; done; true'
    return Command(("sh", "-c", script, directory, IMAGE_LINE, HOST_NETWORK_LINE))
