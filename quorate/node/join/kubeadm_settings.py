"""The settings that kubeadm keeps on each node, not in its ConfigMap. A new node gets those of the present ones."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorate.kubernetes.taints import parse_taint
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.effective_flags import parse_arguments
from quorate.remote.command import Command
from quorate.remote.node_output import contain_bad_output

API_PORT = 6443
PATCHES_DIR = "/etc/kubernetes/patches"  # kubeadm does not record the directory; this is the usual one
RUNTIME_FLAG = "container-runtime-endpoint"
# kubeadm writes these by itself.
OWN_KUBELET_FLAGS = frozenset({RUNTIME_FLAG, "container-runtime", "pod-infra-container-image", "hostname-override"})
# Labels and taints that tell where a node is or how it fares, and not how it was set up.
PLACE_LABELS = ("topology.kubernetes.io/", "failure-domain.beta.kubernetes.io/", "kubernetes.io/hostname")
STATE_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", "node.cilium.io/")

_QUERY = rf"""exec 2>/dev/null
printf 'kubeadm\t%s\n' "$(kubeadm version -o short)"
printf 'kubelet\t%s\n' "$(kubelet --version)"
printf 'flags\t%s\n' "$(sed -n 's/^KUBELET_KUBEADM_ARGS=//p' /var/lib/kubelet/kubeadm-flags.env)"
printf 'runtime\t%s\n' "$(sed -n 's/^containerRuntimeEndpoint: *//p' /var/lib/kubelet/instance-config.yaml)"
[ -S "${{1#unix://}}" ] && printf 'socket\t%s\n' "$1"
[ -n "$(ls {PATCHES_DIR})" ] && printf 'patches\t%s\n' "$(cat {PATCHES_DIR}/* | sha256sum | cut -c1-64)"
true"""


@dataclass(frozen=True, slots=True)
class KubeadmNode:
    """The programs and files that a node has for kubeadm. A version is "" if the program does not run."""

    kubeadm_version: str = ""
    kubelet_version: str = ""
    kubelet_flags: Mapping[str, str] = field(default_factory=dict)  # without those that kubeadm writes by itself
    cri_socket: str = ""  # the one in use, or else the one that was asked for, if it exists
    patches_sha256: str = ""


@dataclass(frozen=True, slots=True)
class JoinSettings:
    """A node's own part of a JoinConfiguration. The defaults are kubeadm's."""

    api_port: int = API_PORT
    cri_socket: str = ""
    kubelet_flags: tuple[tuple[str, str], ...] = ()
    taints: tuple[str, ...] | None = None  # each as `key=value:effect`
    patches_dir: str = ""

    def build_endpoint(self, host: str) -> dict[str, Any]:
        return {"bindPort": self.api_port, **({"advertiseAddress": host} if normalize_address(host) else {})}

    def build_node_fields(self, api_version: str, name: str) -> dict[str, Any]:
        """Build the fields that a JoinConfiguration and an InitConfiguration have in common."""
        registration: dict[str, Any] = {"name": name}
        if self.cri_socket:
            registration["criSocket"] = self.cri_socket
        if self.kubelet_flags:
            listed = [{"name": flag, "value": value} for flag, value in self.kubelet_flags]
            registration["kubeletExtraArgs"] = dict(self.kubelet_flags) if api_version.endswith("beta3") else listed
        if self.taints is not None:
            registration["taints"] = [parse_taint(each) for each in self.taints]
        patches = {"patches": {"directory": self.patches_dir}} if self.patches_dir else {}
        return {"apiVersion": api_version, "nodeRegistration": registration, **patches}

    def describe(self) -> str:
        parts = [f"API port {self.api_port}", *(f"kubelet --{flag}={value}" for flag, value in self.kubelet_flags)]
        parts += [] if self.taints is None else [f"taints: {', '.join(self.taints) or 'none'}"]
        return "; ".join((*parts, *([f"patches in {self.patches_dir}"] if self.patches_dir else [])))


def build_kubeadm_query(cri_socket: str = "") -> Command:
    return Command(("sh", "-c", _QUERY, "kubeadm-node", cri_socket))


@contain_bad_output
def parse_kubeadm_node(printed: str) -> KubeadmNode:
    found = {key: value.strip().strip('"') for key, _, value in (row.partition("\t") for row in printed.splitlines())}
    flags = parse_arguments(("kubelet", *found.get("flags", "").split()))
    return KubeadmNode(
        kubeadm_version=found.get("kubeadm", "").removeprefix("v"),
        kubelet_version=found.get("kubelet", "").removeprefix("Kubernetes v"),
        kubelet_flags=select_shared_flags(flags),
        cri_socket=found.get("socket") or flags.get(RUNTIME_FLAG) or found.get("runtime", ""),
        patches_sha256=found.get("patches", ""),
    )


def select_shared_flags(flags: Mapping[str, str]) -> dict[str, str]:
    """Drop the flags that kubeadm writes by itself, and the labels that tell where a node is."""
    labels = (each for each in flags.get("node-labels", "").split(",") if not each.startswith(PLACE_LABELS))
    shared = {**flags, "node-labels": ",".join(labels)}
    return {flag: value for flag, value in shared.items() if value and flag not in OWN_KUBELET_FLAGS}


def copy_kubelet_flags(present: Mapping[str, KubeadmNode], address: str) -> tuple[tuple[str, str], ...]:
    """Copy the flags on which all present nodes agree. `present` has them by their addresses.

    A flag that is a node's address gets the new one. Any other value that names one machine is left out.
    """
    copies = [
        {
            (flag, address if value == own else value)
            for flag, value in node.kubelet_flags.items()
            if value == own or flag not in {"node-ip", "provider-id"}
        }
        for own, node in present.items()
    ]
    return tuple(sorted(set.intersection(*copies))) if copies else ()


def copy_taints(present: Sequence[Sequence[str]]) -> tuple[str, ...] | None:
    """Copy the taints that all present nodes have; None if none of these nodes is known."""
    if not present:
        return None
    common = set.intersection(*map(set, present))
    return tuple(sorted(each for each in common if not each.startswith(STATE_TAINTS)))
