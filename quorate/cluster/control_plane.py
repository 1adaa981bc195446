"""What runs etcd and the control plane of a cluster: units, kubelets, static pods and API servers."""

import shlex
from collections.abc import Iterator
from pathlib import PurePosixPath

from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice
from quorate.common.errors import Refusal
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import KUBELET_UNIT, NEEDS_PAGE, PodManifest
from quorate.node.supervision.supervised_processes import get_etcd_process, get_process
from quorate.remote.command import format_root_shell

# The control plane around a cluster's members: kubelets, manifests of static pods, API servers on other machines.
#
# A kubelet runs every file in its directory whose name does not begin with a dot, whatever its extension. So a copy
# of a manifest starts as soon as the original is moved away.
#
# API servers on machines without a member are ordinary clients to etcd; the inventory knows only their URLs. They are
# blocked from the fence until etcd is verified, but not stopped, since the inventory has no access to their machines.
# They read the restored data because the raised revision ends their watches.


def is_kubelet_starting(seen: ClusterState) -> bool:
    """Tell whether a kubelet is starting, as after a freeze or a reboot.

    One that keeps failing and restarting looks the same for a moment.
    """
    units = (node.units.get(KUBELET_UNIT) for node in seen.reachable.values())
    return any(unit is not None and unit.state == "activating" for unit in units)


def find_stopped_kubelets(cluster: Cluster, seen: ClusterState) -> dict[str, str]:
    """Describe stopped kubelets by member. The survey reads a kubelet's unit only if no kubelet process runs."""
    processes = (cluster.etcd.process, *(each.process for each in cluster.control_plane))
    if not any(get_process(name).is_run_by_kubelet for name in processes):
        return {}
    kubelets = {name: node.units.get(KUBELET_UNIT) for name, node in sorted(seen.reachable.items())}
    return {
        name: f"the kubelet of {name} does not run ({unit.unit} is {unit.state}, {unit.sub})"
        for name, unit in kubelets.items()
        if unit and unit.load == "loaded" and unit.state not in {"active", "reloading"}
    }


def find_duplicate_manifests(cluster: Cluster, seen: ClusterState) -> dict[str, tuple[str, ...]]:
    """Return by member the paths of such copies."""
    found = {name: list_duplicates_on_node(cluster, node) for name, node in sorted(seen.reachable.items())}
    return {name: paths for name, paths in found.items() if paths}


def list_duplicates_on_node(cluster: Cluster, node: NodeState) -> tuple[str, ...]:
    known = {cluster.etcd.manifest, *(each.manifest for each in cluster.control_plane)}
    first = [each for each in node.programs.manifests if each.path in known]
    others = (each for each in node.programs.manifests if each.path not in known)
    return tuple(each.path for each in others if any(is_same_pod(each, one) for one in first))


def is_same_pod(one: PodManifest, other: PodManifest) -> bool:
    """Tell whether the kubelet would start one in place of the other, or both use the same files."""
    shared = {path for _, path in one.mounts if "pki" not in path} & {path for _, path in other.mounts}
    return one.program == other.program and (one.pod == other.pod or bool(shared))


def describe_duplicate_manifests(cluster: Cluster, copies: dict[str, tuple[str, ...]]) -> str:
    """Describe the copies, with the command that removes each."""
    return "; ".join(
        f"the kubelet of {name} would start {', '.join(paths)} as soon as the original is moved away "
        f"(`{advise_manifest_removal(cluster, name, paths)}`)"
        for name, paths in copies.items()
    )


def advise_manifest_removal(cluster: Cluster, name: str, paths: tuple[str, ...]) -> Advice:
    """Advise the command that moves copies out of the kubelet's directory.

    Paths are quoted for two shells, local and remote.
    """
    quoted = " ".join(shlex.quote(shlex.quote(path)) for path in paths)
    return Advice(f"{format_root_shell(cluster, name)} mv -n {quoted} {PurePosixPath(paths[0]).parent.parent}/")


def list_external_apis(settings: Cluster) -> tuple[str, ...]:
    """Return the URLs of API servers if none runs beside etcd."""
    is_beside = settings.control_plane or get_process(settings.etcd.process).runs_control_plane
    return settings.kubernetes.api_urls if settings.kubernetes and not is_beside else ()


def list_external_api_followups(settings: Cluster) -> Iterator[str]:
    """List what remains for a person to do."""
    if urls := list_external_apis(settings):
        yield (
            f"the API servers at {', '.join(urls)} run on no node of this cluster, so they were blocked, not "
            "stopped. Restart kube-apiserver on each of their machines, then kube-controller-manager, "
            "kube-scheduler and every kubelet: their caches are from before the restore"
        )


# Check that Quorate can stop and start a member's etcd: it has to be a process of its unit, or a static pod.


def explain_unsupervised(settings: Cluster, member: str, node: NodeState) -> str:
    """Say why the unit of a member does not control its etcd; "" if it does."""
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    if runtime := node.runtimes.get(unit.unit):
        return f"{unit.unit} starts etcd in a container of {runtime}"
    if unit.pid and member in node.unsupervised:
        return f"etcd runs outside {unit.unit}, as it does in a container"
    if get_etcd_process(settings).is_run_by_kubelet and (unit.load, unit.state) == ("loaded", "unknown"):
        return f"the pod of {unit.unit} cannot be found among the processes of the node"
    return ""


def require_supervised(settings: Cluster, member: str, node: NodeState) -> None:
    """Raise Refusal if the unit of a member does not control its etcd."""
    if reason := explain_unsupervised(settings, member, node):
        raise Refusal(
            f"{member}: {reason}. Quorate can stop and start etcd only as a process of a system unit or as a "
            "static pod; nothing was changed",
            next=NEEDS_PAGE,
        )
