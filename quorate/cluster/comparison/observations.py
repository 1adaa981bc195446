"""A look at a cluster: what was observed, and what could not be seen."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.common.times import format_utc_time
from quorate.etcd.defragmentation import DEFAULT_QUOTA_BYTES
from quorate.etcd.tunable_flags import is_tunable
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm import RunningImages, choose_common_image, list_record_fields
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM, KUBELET_UNIT
from quorate.node.facts.running_services import FileUser, RunningServices
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.ports import KubeNode

RUNNING, STARTING, STOPPED, MISSING = "running", "starting", "stopped", "missing"
NOT_READY, NO_SECRETS, SERVING = "not ready", "unable to read a Secret", "ready"
API_STATES = (NOT_READY, STARTING, NO_SECRETS, SERVING)  # from the worst to the best


class Kind(StrEnum):
    """The subject of an observation. The comments say what its name and its value are."""

    UNIT = "unit"  # the service; RUNNING or STARTING
    STATIC_POD = "static-pod"  # NAMESPACE/NAME; RUNNING or STARTING
    POD = "pod"  # the same for a pod that Kubernetes may move or end
    FILE_USER = "file-user"  # the unit or pod of a process that uses `path`; a fingerprint of that file
    API_SERVER = "api-server"  # its URL; one of API_STATES
    CERTIFICATE = "certificate"  # its file; its end in UTC, or MISSING
    QUOTA = "quota"  # etcd's unit or manifest; bytes
    LABEL = "label"  # its key; its value
    TAINTS = "taints"  # the Node; all its taints as `kubectl taint` takes them, with spaces between them
    KUBEADM = "kubeadm"  # a field of the ClusterConfiguration, with dots; its value


@dataclass(frozen=True, slots=True)
class Observation:
    """One value. `node` is a name in the inventory; "" if the value belongs to no machine.

    `detail` is what a judgement or a command needs beside the value: the process of a file's user, the error of an
    API server, the Node of a label, or what really runs where kubeadm records a version.
    """

    kind: Kind
    node: str
    name: str
    value: str
    detail: str = ""
    path: str = ""

    @property
    def key(self) -> tuple[Kind, str, str, str]:
        return self.kind, self.node, self.name, self.path


@dataclass(frozen=True, slots=True)
class Gap:
    """A part that a look could not see, with the reason. Without a `node` or a `name` it covers all of them."""

    kinds: tuple[Kind, ...]
    node: str
    reason: str
    name: str = ""

    def covers(self, observation: Observation) -> bool:
        return (
            observation.kind in self.kinds
            and self.node in {"", observation.node}
            and self.name in {"", observation.name}
        )


@dataclass(frozen=True, slots=True)
class Look:
    """Everything that was observed at one time. What is neither observed nor in a gap does not exist."""

    observations: tuple[Observation, ...] = ()
    gaps: tuple[Gap, ...] = ()


NODE_KINDS = (Kind.UNIT, Kind.STATIC_POD, Kind.POD, Kind.FILE_USER, Kind.CERTIFICATE, Kind.QUOTA)
OBJECT_KINDS = (Kind.LABEL, Kind.TAINTS, Kind.KUBEADM)  # read through an API server


def merge_looks(looks: Iterable[Look]) -> Look:
    parts = tuple(looks)
    return Look(
        tuple(each for part in parts for each in part.observations),
        tuple(each for part in parts for each in part.gaps),
    )


def parse_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


# Turn what API servers have answered into observations.

# Controllers set and remove these taints by themselves, as the state of a node changes.
PASSING_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", "not-ready", "ClusterAutoscaler")


def map_machine_hosts(settings: Cluster) -> dict[str, frozenset[str]]:
    """Map each machine of the inventory to its names and addresses."""
    members = {each.name: frozenset((each.name, *each.hosts)) for each in settings.members}
    return members | {each.name: frozenset((each.name, each.host)) for each in settings.api_servers}


def find_url_machine(settings: Cluster, url: str) -> str:
    """Return the machine that a URL names; "" for a load balancer."""
    return next((name for name, hosts in map_machine_hosts(settings).items() if urlsplit(url).hostname in hosts), "")


def list_unasked_api_servers(settings: Cluster) -> Iterator[Gap]:
    """Name the API servers that no URL leads to for certain: a load balancer shows only one of them."""
    on_members = any(each.role == API_SERVER_PROGRAM for each in settings.control_plane)
    machines = [each.name for each in settings.members if on_members] + [each.name for each in settings.api_servers]
    urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    named = {find_url_machine(settings, url) for url in urls}
    if len(urls) < len(machines) and (unasked := [each for each in machines if each not in named]):
        yield Gap((), "", f"`kubernetes.api_urls` has no URL of the API server on {', '.join(unasked)}")


def find_kube_node(nodes: Iterable[KubeNode], hosts: frozenset[str]) -> KubeNode | None:
    return next((each for each in nodes if hosts & {each.name, *each.addresses}), None)


def observe_node_marks(settings: Cluster, nodes: tuple[KubeNode, ...], earlier: Iterable[Observation]) -> Look:
    """Observe the labels and taints of the inventory's machines. A machine without a kubelet has no Node."""
    registered = {each.node for each in earlier if each.kind is Kind.LABEL}
    observations: list[Observation] = []
    gaps: list[Gap] = []
    for name, hosts in map_machine_hosts(settings).items():
        if node := find_kube_node(nodes, hosts):
            taints = sorted(each for each in node.taints if not any(word in each for word in PASSING_TAINTS))
            observations.append(Observation(Kind.TAINTS, name, node.name, " ".join(taints)))
            observations += (Observation(Kind.LABEL, name, *label, node.name) for label in node.labels.items())
        elif name in registered:
            gaps.append(Gap((Kind.LABEL,), name, f"the labels of {name} are unknown, since it has no Node"))
    return Look(tuple(observations), tuple(gaps))


def find_running_images(states: Iterable[NodeState]) -> RunningImages:
    """Find the images on which all manifests agree. `etcd-events.yaml` and the like are not kubeadm's."""
    manifests = [each for state in states for each in state.programs.manifests]
    etcd, api_server = (
        choose_common_image(each.image for each in manifests if each.path.endswith(f"/{program}.yaml"))
        for program in (ETCD_PROGRAM, API_SERVER_PROGRAM)
    )
    flags = [parse_arguments(each.argv).items() for each in manifests if each.path.endswith(f"/{ETCD_PROGRAM}.yaml")]
    common = (each for each in next(iter(flags), ()) if all(each in other for other in flags))
    tunable = (each for each in common if is_tunable(each[0]))
    return RunningImages(etcd, api_server, tuple(tunable))


def observe_kubeadm_record(text: str, running: RunningImages) -> Iterator[Observation]:
    for field, value in list_record_fields(text).items():
        yield Observation(Kind.KUBEADM, "", field, value, running.get_true_value(field))


# Turn what was read on a node into observations.

# These read their own certificate and key again at each handshake, but their authorities only when they start.
REREADING_PROGRAMS = (ETCD_PROGRAM, API_SERVER_PROGRAM)

NodeCertificates = Mapping[str, tuple[Certificate, ...]]  # by file
FileUses = Mapping[tuple[int, str], str]  # by process and path, the unit or pod of the process


def list_cluster_processes(settings: Cluster, node: str) -> tuple[str, ...]:
    """List the units and manifests that the inventory names for a machine."""
    own_api = tuple(each.process for each in settings.api_servers if each.name == node)
    return own_api or (settings.etcd.process, *(each.process for each in settings.control_plane))


def build_node_probe(settings: Cluster, node: str) -> Probe:
    """Build the probe for etcd's flags, the manifests of static pods, and the certificates."""
    own_api = next((each.process for each in settings.api_servers if each.name == node), "")
    api = own_api or next((each.process for each in settings.control_plane if each.role == API_SERVER_PROGRAM), "")
    signs = DiagnosticsRequest(settings.etcd.process, api=api)
    return build_process_probe(own_api or settings.etcd.process) | Probe(spaces=(settings.lock_dir,), signs=signs)


def list_replaceable_files(settings: Cluster, state: NodeState) -> tuple[str, ...]:
    """List the files that operations replace: certificates, and the program of etcd's unit."""
    unit = state.units.get(settings.etcd.process)
    program = unit.argv[0] if unit and unit.argv and not get_etcd_process(settings).runs_from_image else ""
    return (*state.signs.pems, *((program,) if PurePosixPath(program).is_absolute() else ()))


def select_file_uses(users: Sequence[FileUser], certificates: NodeCertificates) -> FileUses:
    """Select the files that a service or a pod has read at its start, and does not read again.

    The start script of a program that reads them again names them too, so its whole service is left out.
    """
    rereading = {user.title for user in users if user.program.startswith(REREADING_PROGRAMS)}
    leaves = {path for path, found in certificates.items() if not all(each.authority for each in found)}
    return {
        (user.pid, path): user.title
        for user in users
        for path in user.paths
        if (user.unit or user.pod) and not (path in leaves and user.title in rereading)
    }


def list_known_uses(earlier: Iterable[Observation], node: str) -> FileUses:
    """Return the uses of an earlier look. Only those processes can have read a file that was replaced since."""
    return {
        (int(each.detail.partition(":")[0]), each.path): each.name
        for each in earlier
        if each.kind is Kind.FILE_USER and each.node == node
    }


def observe_services(
    settings: Cluster, node: str, running: RunningServices, uses: FileUses, *, expects_pods: bool = False
) -> Look:
    """Observe what runs. Pods that cannot be listed are a gap only on a node that `expects_pods`."""
    needed = {*list_cluster_processes(settings, node), KUBELET_UNIT}
    units = (
        Observation(Kind.UNIT, node, each.name, RUNNING if each.running else STARTING)
        for each in running.services or ()
        if each.name in needed or not each.on_demand
    )
    pods = (
        Observation(
            Kind.STATIC_POD if each.static else Kind.POD, node, each.name, RUNNING if each.running else STARTING
        )
        for each in running.pods or ()
    )
    users = (
        Observation(Kind.FILE_USER, node, uses[pid, path], used.fingerprint, f"{pid}:{used.started}", path)
        for (pid, path), used in running.used_files.items()
    )
    # The oldest process of a unit stands for all of its processes.
    oldest = {each.key: each for each in sorted(users, key=lambda each: -int(each.detail.partition(":")[2]))}
    return Look((*units, *pods, *oldest.values()), tuple(list_service_gaps(node, running, expects_pods=expects_pods)))


def list_service_gaps(node: str, running: RunningServices, *, expects_pods: bool) -> Iterator[Gap]:
    if running.services is None:
        yield Gap((Kind.UNIT,), node, f"systemd on {node} does not list its services")
    if running.pods is None and expects_pods:
        yield Gap((Kind.STATIC_POD, Kind.POD), node, f"the pods of {node} cannot be listed by name")


def observe_certificates(node: str, state: NodeState, certificates: NodeCertificates) -> Iterator[Observation]:
    """Observe when each file ends: with its first certificate, or with the last to end of a bundle of authorities."""
    for path, found in certificates.items():
        if found:
            ends = max(each.not_after for each in found) if found[0].authority else found[0].not_after
            yield Observation(Kind.CERTIFICATE, node, path, format_utc_time(ends))
    yield from (Observation(Kind.CERTIFICATE, node, path, MISSING) for path in state.signs.absent)


def observe_quota(settings: Cluster, node: str, state: NodeState) -> Iterator[Observation]:
    unit = state.units.get(settings.etcd.process)
    if unit and unit.whole and (flag := unit.flags.get("quota-backend-bytes", "0")).isdigit():
        yield Observation(Kind.QUOTA, node, unit.unit, str(int(flag) or DEFAULT_QUOTA_BYTES))
