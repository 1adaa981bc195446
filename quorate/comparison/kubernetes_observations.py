"""Turn what API servers have answered into observations."""

from collections.abc import Iterable, Iterator
from urllib.parse import urlsplit

from quorate.comparison.observations import Gap, Kind, Look, Observation
from quorate.etcd.tunable_flags import is_tunable
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm_fields import RunningImages, choose_common_image, list_record_fields
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.ports import KubeNode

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
