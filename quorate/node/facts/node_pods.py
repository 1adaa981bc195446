"""Find the pods of a node, their processes and their logs, without a client of the container runtime.

The kubelet leaves the same traces with every runtime:

- The cgroup of each process of a pod has the pod's UID in its name. One process holds the pod's sandbox.
- Each container has a mount of its termination log, from a path with the UID and the container's name. On a full
  disk the kubelet leaves that mount out. The containers of the control plane have the names of their programs.
- The directory of a pod's logs is named `NAMESPACE_NAME_UID`.
- The UID of a static pod is a hash. Those that an API server gives have dashes.
"""

import re
import shlex
from dataclasses import dataclass

from quorate.remote.command import Command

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
