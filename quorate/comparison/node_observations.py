"""Turn what was read on a node into observations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from quorate.comparison.observations import MISSING, RUNNING, STARTING, Gap, Kind, Look, Observation
from quorate.etcd.space_usage import DEFAULT_QUOTA_BYTES
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.file_users import FileUser
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM, KUBELET_UNIT
from quorate.node.facts.running_services import RunningServices
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.text.times import format_utc_time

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
