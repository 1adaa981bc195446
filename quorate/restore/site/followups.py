"""The notes in the plan of a lost site: which settings change, and what a person has to do afterwards."""

import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.engine.approved_plan import NodePlan
from quorate.inventory.distributions import API_PORT
from quorate.inventory.machines import bracket_ipv6
from quorate.inventory.models import Cluster
from quorate.inventory.same_cluster import is_loopback
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.node.distributions.server_settings import ServerSettings
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.processes import API_SERVER_PROGRAM, KUBELET_UNIT
from quorate.node.facts.static_pods import is_endpoint_pod
from quorate.node.missing_files import get_lay_path
from quorate.restore.lay import list_pod_manifests
from quorate.restore.runbook import list_processes
from quorate.restore.site.addresses import PROVIDER_ID, build_host_pattern, get_kind
from quorate.restore.site.bundle_contents import BundleContents, BundledNode
from quorate.restore.site.credentials import ADMIN_KUBECONFIGS
from quorate.restore.site.gates import SiteSurvey, has_control_plane
from quorate.restore.site.server_files import read_old_server


def describe_site_changes(survey: SiteSurvey) -> Iterator[str]:
    if names := ", ".join(each.name for each in survey.move.old if each.name not in survey.bundle.nodes):
        yield f"warning: {survey.manifest.id} has no files of {names}, so what only these machines had is missing"
    pods = ", ".join(list_endpoint_pods(survey.settings, survey.nodes[0].template))
    if pods and survey.answers:
        yield f"warning: {pods} are not started while the old site answers, so the endpoint does not lead here"
    if survey.move.endpoint:
        yield f"the endpoint {' becomes '.join(survey.move.endpoint)} in all files and certificates"
    old_host = next(iter(survey.move.endpoint), urlsplit(find_old_endpoint(survey.bundle)).hostname or "")
    if (address := normalize_address(old_host)) and not survey.move.endpoint:
        yield (
            f"warning: the endpoint stays {address}, an address of the old site. If it cannot lead to the new "
            "machines, no worker can join: add --endpoint HOST"
        )
    elif pods and not address:
        yield (
            f"warning: a virtual IP in {pods} stays as it was; in another network, write "
            "--endpoint OLD_ADDRESS=NEW_ADDRESS"
        )
    files = (each for node in survey.nodes for each in node.template.files.values())
    if paths := sorted({each.path for each in files if PROVIDER_ID.search((each.data or b"").decode("latin-1"))}):
        yield f"the provider id of the lost machine is removed from {', '.join(paths)}"


def list_followups(cluster: str, survey: SiteSurvey, node_plans: tuple[NodePlan, ...]) -> Iterator[str]:
    """List what stays a person's work, in its order. A machine can join only while the controllers run."""
    settings, old = survey.settings, survey.manifest.cluster
    hosts = ", ".join(each.hosts[0] if each.hosts else each.host for each in survey.move.new)
    yield f"old machines: make sure that those of {old} cannot start again, and remove {old} from the inventory"
    if url := next((each.site.endpoint_url for each in node_plans if each.site and each.site.endpoint_url), ""):
        yield f"DNS and kubeconfigs: let the clients of {old} use {url}, and point its names to the new site"
    else:
        endpoint = "".join(f"{each} and " for each in survey.move.endpoint[1:])
        yield f"load balancer and DNS: point {endpoint}every name and address that led to {old} to {hosts}"
    if has_control_plane(settings):
        yield "volumes: the backup has no data of volumes on the old machines' own disks, such as those of local-path"
    if settings.backup.continuous:
        yield f"protection: writes to {cluster} can be restored only after its first backup, which the daemon takes"
    if survey.made_credentials:
        yield f"credentials: the restore writes {', '.join(survey.made_credentials)}; keep a copy in another place"
    if settings.distribution or any(each.role != API_SERVER_PROGRAM for each in settings.control_plane):
        yield f"controllers: they stay stopped, also after a reboot, until you run `{advise('thaw', cluster)}`"
    yield from describe_api_machines(survey)
    yield describe_clients(survey)
    yield from describe_other_processes(survey, node_plans)


def describe_api_machines(survey: SiteSurvey) -> Iterator[str]:
    """Name the API servers on machines without a member. The restore writes no file there, and starts nothing."""
    old, backup, bundled = survey.bundle.settings, survey.manifest.id, survey.bundle.api_machines
    missing = ", ".join(each.name for each in old.api_servers if each.name not in bundled)
    if missing or old.has_unlisted_api_servers:
        yield (
            f"API servers: {backup} has no files of {missing or 'the machines that run them'}; a new one needs the "
            "old key of the Secrets and the old key of the service accounts"
        )
    if not bundled:
        return
    pull = advise("snapshots pull", backup, "--bundle", "bundle.tar")
    yield f"API servers: the restore neither writes their files nor starts them; get the files with `{pull}`"
    for name in bundled:
        folder = shlex.quote(name)
        yield (
            f"API server {name}: copy bundle.tar into an empty directory below /run on its new machine, run "
            f"`tar -xf bundle.tar {folder} && sh {folder}/lay.sh` there as root, and delete that directory"
        )
    urls = ",".join(each.client_urls[0] for each in survey.settings.members)
    yield (
        f"API servers, before you start them: their files have the old addresses, so set --etcd-servers={urls}, and "
        "give each its own new address and a certificate for it; Quorate does not hold their controllers"
    )


def describe_clients(survey: SiteSurvey) -> str:
    settings, endpoint = survey.settings, survey.move.endpoint
    address = "a new address" + (f" ({endpoint[1]} in place of {endpoint[0]})" if endpoint else "")
    exception = "unless that has a name or an address which leads to the new machines"
    if distribution := settings.own_distribution:
        return (
            "agents, after the thaw: delete the Node of each lost one with `kubectl delete node NAME`, and install "
            f"new ones; an agent that has survived needs {address} in `server` or {distribution.id.upper()}_URL, "
            f"{exception}, and then `systemctl restart {distribution.agent_unit}`"
        )
    if settings.control_plane:
        return (
            "workers, after the thaw: delete the Node of each lost one with `kubectl delete node NAME`, and join new "
            f"ones; a worker that has survived needs {address} in its kubelet's kubeconfig, {exception}, and then "
            "`systemctl restart kubelet`"
        )
    urls = ",".join(each.client_urls[0] for each in settings.members)
    return f"clients of etcd, such as API servers on other machines: give them the endpoints {urls}"


def describe_other_processes(survey: SiteSurvey, node_plans: tuple[NodePlan, ...]) -> Iterator[str]:
    pods = {path for each in node_plans if each.site for path in each.site.endpoint_pods}
    started = {*list_processes(survey.settings), KUBELET_UNIT, *pods}
    if units := {name for node in survey.nodes for name in node.template.units} - started:
        yield f"other processes: {', '.join(sorted(units))} get their files, but no data, and are not started"
    if pods and (names := ", ".join(each.name for each in survey.move.list_added_machines())):
        yield (
            f"virtual IP: its pods are not started on {names}, because the settings of the other machines name no "
            "further peer; add the new addresses on all machines, then start the pods with "
            f"{format_moves(pair for each in node_plans for pair in each.lays if pair[1] in pods)}"
        )
    if parked := {pair for each in node_plans for pair in each.lays if pair[0] != pair[1] and pair[1] not in started}:
        yield (
            "other static pods: they get their manifests and what `backup.bundle.paths` names, but no other files "
            f"and no data; start each on its machine with {format_moves(parked)}"
        )


def format_moves(pairs: Iterable[tuple[str, str]]) -> str:
    return ", ".join(f"`mv {shlex.join(pair)}`" for pair in sorted(set(pairs)))


# The volumes that are tied to Nodes of a lost site, and the commands that move one.

NODE_KEYS = ("kubernetes.io/hostname", "metadata.name")
# The Node of a volume cannot be edited, and deleting its claim would give an empty one.
MOVE_COMMANDS = (
    """kubectl patch pv VOLUME -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'""",
    """kubectl get pv VOLUME -o json > VOLUME.json""",
    """sed -i 's/"OLD_NODE"/"NEW_NODE"/' VOLUME.json""",
    "kubectl delete pv VOLUME --wait=false",
    """kubectl patch pv VOLUME --type=merge -p '{"metadata":{"finalizers":null}}'""",
    "kubectl create -f VOLUME.json",
)


def describe_tied_volumes(
    volumes: Iterable[Mapping[str, Any]], *, known_nodes: Collection[str], new_nodes: Collection[str]
) -> Iterator[str]:
    """Describe the PersistentVolumes on the disks of the old site. A new machine may have the name of an old one."""
    by_nodes: dict[tuple[str, ...], list[str]] = {}
    for volume in volumes:
        if nodes := list_volume_nodes(volume["spec"], known_nodes):
            by_nodes.setdefault(nodes, []).append(describe_volume(volume))
    to_move = [nodes for nodes in by_nodes if set(nodes).isdisjoint(new_nodes)]
    for nodes, descriptions in sorted(by_nodes.items()):
        yield f"volumes that are tied to {', '.join(nodes)}: {'; '.join(descriptions)}" + (
            "" if nodes in to_move else "; a new machine has that name, so put their data on it before the thaw"
        )
    if to_move:
        yield (
            "if such a Node is lost, put the data of each volume at the same path on a new Node, keep the claim, and "
            f"run: `{' && '.join(MOVE_COMMANDS)}`; the volume then has the policy Retain"
        )


def describe_volume(volume: Mapping[str, Any]) -> str:
    spec = volume["spec"]
    claim, disk = spec.get("claimRef"), spec.get("local") or spec.get("hostPath")
    owner = f" of {claim['namespace']}/{claim['name']}" if claim else ""
    return f"{volume['metadata']['name']}{owner}" + (f" in {disk['path']}" if disk else "")


def list_volume_nodes(spec: Mapping[str, Any], known_nodes: Collection[str]) -> tuple[str, ...]:
    """List the Nodes in a volume's affinity. A CSI driver for local disks names them under a label of its own."""
    terms = spec.get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
    rules = (rule for term in terms for kind in ("matchExpressions", "matchFields") for rule in term.get(kind, ()))
    pairs = ((rule["key"], name) for rule in rules if rule["operator"] == "In" for name in rule["values"])
    return tuple(sorted({name for key, name in pairs if key in NODE_KEYS or name in known_nodes}))


# The address in front of a lost cluster's API servers, and the static pods that serve it.


def find_endpoint(settings: Cluster, urls: Iterable[str]) -> str:
    """Return the first URL whose host is no machine of the cluster; "" if there is none."""
    machines = {host for each in settings.members for host in (each.name, *each.hosts)}
    machines |= {each.host for each in settings.api_servers}
    hosts = {url: urlsplit(url).hostname for url in urls}
    return next((url for url, host in hosts.items() if host and host not in machines and not is_loopback(host)), "")


def find_old_endpoint(bundle: BundleContents) -> str:
    """Return the URL of `controlPlaneEndpoint`, or of a distribution's fixed address; "" if there is none."""
    if bundle.settings.distribution:
        servers = [read_old_server(bundle, name).settings for name in bundle.nodes]
        urls = [*(each.get_value("server") for each in servers), *list_shared_tls_urls(servers)]
    else:
        files = (
            node.files[path] for node in bundle.nodes.values() for path in ADMIN_KUBECONFIGS if path in node.files
        )
        urls = [find_server_url(each.data or b"") for each in files]
    return find_endpoint(bundle.settings, urls)


def list_shared_tls_urls(servers: Sequence[ServerSettings]) -> Iterator[str]:
    """List a URL for each IP address in `tls-san` of all servers. The guide of K3s names the fixed one only there."""
    first, *others = ([name.strip() for item in each.tls_names for name in item.split(",")] for each in servers)
    for address in first:
        if normalize_address(address) and all(address in names for names in others):
            yield f"https://{bracket_ipv6(address)}:{API_PORT}"


def parse_endpoint_address(url: str) -> str:
    """Return the IP address in an endpoint's URL, which ties it to its network; "" if it has a name."""
    return normalize_address(urlsplit(url).hostname or "")


def pair_endpoints(settings: Cluster, bundle: BundleContents, option: str) -> tuple[str, ...]:
    """Return the old host and the new one; nothing if no new one is given. BadInput if it cannot take that place."""
    old_host, _, new_host = option.rpartition("=")
    if not new_host:
        return ()
    if not (old_host := old_host or urlsplit(find_old_endpoint(bundle)).hostname or ""):
        raise BadInput("the backup shows no endpoint apart from the old machines: omit --endpoint, or write OLD=NEW")
    texts = ((each.data or b"").decode("latin-1") for node in bundle.nodes.values() for each in node.files.values())
    if not any(re.search(build_host_pattern(old_host, is_endpoint=True), text) for text in texts):
        raise BadInput(f"--endpoint: no file of the backup has {old_host}")
    if get_kind(new_host) != get_kind(old_host):
        raise BadInput(
            f"--endpoint {new_host} cannot replace {old_host}: both must be names, or of one IP version. "
            "For a virtual IP behind a name, write OLD_ADDRESS=NEW_ADDRESS"
        )
    if any({old_host, new_host}.intersection(each.hosts) for each in (*settings.members, *bundle.settings.members)):
        raise BadInput(f"--endpoint {option} has the address of a member, and an endpoint needs one of its own")
    return () if old_host == new_host else (old_host, new_host)


def list_endpoint_pods(settings: Cluster, template: BundledNode) -> Iterator[str]:
    """List the manifests of a virtual IP and its proxy. A kubelet reads no file whose name begins with a dot."""
    own = list_pod_manifests(settings)
    for path, file in sorted(template.files.items()):
        if path not in own and "/." not in path and get_lay_path(path, own) != path:
            yield from (path,) if is_endpoint_pod(file.data) else ()
