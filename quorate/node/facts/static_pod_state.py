"""Read the state of static pods: the manifest in the kubelet's directory and the containers in the CRI."""

import json
import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

SOURCE_ANNOTATION = "kubernetes.io/config.source"
NAMESPACE_LABEL = "io.kubernetes.pod.namespace"
POD_NAME_LABEL = "io.kubernetes.pod.name"
SYSTEM_NAMESPACE = "kube-system"
NO_CRICTL = "no-crictl"

# One line per query: crictl prints JSON over many lines, and nothing if the runtime does not answer. The kubelet's
# start is printed in seconds since 1970, like the change time of a file.
_ASK = r"""
k=$(pidof -s kubelet) && awk -v now="$(date +%s.%N)" '
  FILENAME == "/proc/uptime" {printf "kubelet\t%.2f\n", now - $1 + started / 100; next}
  {started = $22}' "/proc/$k/stat" /proc/uptime 2>/dev/null
command -v crictl >/dev/null || printf 'crictl\tmissing\n'
printf 'containers\t'; crictl ps -o json 2>/dev/null | tr -d '\n\t'; echo
printf 'sandboxes\t'; crictl pods -o json 2>/dev/null | tr -d '\n\t'; echo
"""

# Images in containerd's namespace for the kubelet's containers. Nothing without ctr, which is needed to copy programs
# out. ctr waits 10 s for a missing socket. It is still asked then, because it may be a wrapper with another address.
IMAGES_SCRIPT = r"""w=; [ -S "${CONTAINERD_ADDRESS:-/run/containerd/containerd.sock}" ] || w=--connect-timeout=1s
ctr $w --namespace k8s.io images ls -q 2>/dev/null | sed 's/^/image\t/'
"""


@dataclass(frozen=True, slots=True)
class PodState:
    """State of one static pod: where its manifest is, whether a container runs, whether its sandbox is ready."""

    there: bool
    parked: bool
    running: bool | None  # None when the CRI did not answer
    sandbox: bool | None
    moved: bool = False  # changed after the kubelet's start, so the kubelet may not have noticed yet
    name: str = ""  # name of the pod in the CRI
    container_id: str = ""  # of the running container
    crictl: bool = True  # whether the node has crictl

    @property
    def sub(self) -> str:
        if not self.crictl:
            return NO_CRICTL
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


def list_containers(*names: str, all_states: bool = False) -> str:
    """Build shell text that lists containers in kube-system by name; other namespaces may use the same names."""
    states = "-a " if all_states else ""
    wanted = "|".join(names)
    return f"crictl ps {states}-q --label {NAMESPACE_LABEL}={SYSTEM_NAMESPACE} --name '^({wanted})$'"


def stop_container(name: str, pod: str, grace_s: float) -> str:
    """Build shell text that stops and removes the container of one pod. Another etcd may run in kube-system.

    If the manifest returns before the kubelet has removed the container, the kubelet takes the stop for a crash, and
    delays the start by 10 s or more. A container that is already gone is no failure. An old crictl has no
    `--keep-logs`, and always keeps them.
    """
    selection = f"--label {NAMESPACE_LABEL}={SYSTEM_NAMESPACE} --label {POD_NAME_LABEL}={pod} --name '^{name}$'"
    stop = f"crictl ps -q {selection} | xargs -r crictl stop --timeout {grace_s:.0f} || exit"
    removal = "crictl rm --keep-logs $id || crictl rm $id || true"
    return f"{stop}; for id in $(crictl ps -a -q {selection}); do {removal}; done"


def build_pod_script(manifests: tuple[str, ...]) -> str:
    """Build a POSIX shell script that prints where each manifest is, then the containers and sandboxes of the CRI."""
    lines = [
        rf"""printf 'pod\t%s\t' {q}; [ -e {q} ] && printf there; printf '\t'; [ -e {p} ] && printf parked; echo"""
        for manifest in manifests
        for q, p in [(shlex.quote(manifest), shlex.quote(get_parked_path(manifest)))]
    ]
    folders = dict.fromkeys(shlex.quote(str(PurePosixPath(manifest).parent)) for manifest in manifests)
    lines += [rf"""printf 'beside\t%s\n' {folder}/*""" for folder in folders]
    files = shlex.join(path for manifest in manifests for path in (manifest, get_parked_path(manifest)))
    return "\n".join([*lines, rf"stat --printf 'changed\t%n\t%.Z\n' -- {files} 2>/dev/null", _ASK])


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
    containers, sandboxes = _read_items(only.get("containers", "")), _read_items(only.get("sandboxes", ""))
    changed = {row[1]: float(row[2]) for row in rows if row[0] == "changed" and len(row) == 3}
    started = float(only.get("kubelet", "inf"))  # infinity if no kubelet runs: it has noticed nothing
    beside = frozenset(get_container_name(row[1]) for row in rows if row[0] == "beside" and len(row) == 2)
    found = {}
    for row in rows:
        if row[0] == "pod" and len(row) == 4:
            mine = _select_sandboxes(sandboxes, get_container_name(row[1]), beside)
            ids = _list_running_containers(containers or [], get_container_name(row[1]), mine or [])
            found[row[1]] = PodState(
                there=row[2] == "there",
                parked=row[3] == "parked",
                running=None if containers is None or mine is None else bool(ids),
                sandbox=None if mine is None else any(each["state"] == "SANDBOX_READY" for each in mine),
                moved=max((changed.get(path, 0.0) for path in (row[1], get_parked_path(row[1]))), default=0.0)
                >= started,
                name=mine[0]["metadata"]["name"] if mine else "",
                container_id=ids[0] if ids else "",
                crictl="crictl" not in only,
            )
    return found


def _read_items(said: str) -> list[dict[str, Any]] | None:
    try:
        answer = json.loads(said)
    except ValueError:
        return None
    return answer.get("containers") or answer.get("items") or []


def _select_sandboxes(
    sandboxes: list[dict[str, Any]] | None, name: str, beside: frozenset[str]
) -> list[dict[str, Any]] | None:
    """Select the sandboxes of a static pod, whose name is that of its manifest and its node.

    A Deployment's pod with such a name does not come from a file. If `beside` contains `etcd-events`, `etcd-events-a`
    belongs to that one, not to `etcd`.
    """
    if sandboxes is None:
        return None
    others = tuple(f"{each}-" for each in beside if each.startswith(f"{name}-"))
    return [
        each
        for each in sandboxes
        if each.get("annotations", {}).get(SOURCE_ANNOTATION) == "file"
        and each["metadata"]["name"].startswith(f"{name}-")
        and not each["metadata"]["name"].startswith(others)
    ]


def _list_running_containers(
    containers: list[dict[str, Any]], name: str, sandboxes: list[dict[str, Any]]
) -> list[str]:
    """List the ids of a static pod's running containers with that name."""
    pods = {each["metadata"]["name"] for each in sandboxes}
    return [
        each["id"]
        for each in containers
        if each["metadata"]["name"] == name
        and each["labels"].get(NAMESPACE_LABEL) == SYSTEM_NAMESPACE
        and each["labels"].get(POD_NAME_LABEL) in pods
    ]
