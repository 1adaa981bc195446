"""Read the state of static pods: the manifest in the kubelet's directory, and the pod's processes."""

import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.node.facts.node_pods import PODS_SCRIPT, RESTARTS_SCRIPT, SYSTEM_NAMESPACE, NodePod, parse_node_pods
from quorate.node.facts.processes import FENCED_SUFFIX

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
