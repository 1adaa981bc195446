"""What a node prints about its pods."""

from dataclasses import dataclass
from hashlib import sha256
from uuid import UUID


@dataclass(frozen=True)
class ListedPod:
    name: str
    containers: tuple[str, ...] = ()
    namespace: str = "kube-system"
    is_static: bool = True
    has_cgroup: bool = True
    has_logs: bool = True

    @property
    def uid(self) -> str:
        digest = sha256(f"{self.namespace}/{self.name}".encode()).hexdigest()[:32]
        return digest if self.is_static else str(UUID(digest))


def format_pods(*pods: ListedPod) -> str:
    """Format the listing of a node with systemd's cgroups and CRI-O, which keeps no process for an empty pod."""
    lines = ["pod-logs\t/var/log/pods/*_*_*", "pod-end\t1"]
    for pod in pods:
        cgroup = f"/sys/fs/cgroup/kubepods.slice/kubepods-pod{pod.uid.replace('-', '_')}.slice"
        lines += [f"pod-home\t/var/lib/kubelet/pods/{pod.uid}"]
        lines += [f"pod-logs\t/var/log/pods/{pod.namespace}_{pod.name}_{pod.uid}"] * pod.has_logs
        lines += [f"pod-cgroup\t{cgroup}"] * pod.has_cgroup
        lines += [f"pod-process\t{pod.uid}\t{each}" for each in pod.containers]
    return "\n".join(lines)
