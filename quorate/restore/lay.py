"""The runbook `lay`: replace a node's missing files from a backup's bundle, and start its control plane."""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from urllib.parse import urlsplit

from quorate.backup.bundle import is_bundle_path, list_ca_key_paths
from quorate.backup.catalogue import LATEST, Manifest, find_backup, find_newest_backup
from quorate.cluster.state import ClusterState
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import NoAnswer, Refusal
from quorate.engine.approved_plan import BundleRef, Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import LayOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.inventory.same_cluster import is_loopback
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.static_pods import has_endpoint_name
from quorate.node.missing_files import get_lay_path, list_parent_directories
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.remote.command import Node, build_node
from quorate.restore.environment_gates import require_mounts
from quorate.restore.former_members import list_url_hosts
from quorate.restore.freeze import build_fence_plan, find_frozen_processes, require_unclaimed
from quorate.restore.node_plans import build_node_plan
from quorate.restore.runbook import build_snapshot_ref
from quorate.runbooks.table import get_runbook

LAY_STEPS = (
    Step("claim", "Claim the node", "nodes.claim", undo="nodes.release", patience_s=30),
    Step(
        "lay",
        "Restore the missing files",
        "nodes.lay",
        undo="nodes.unlay",
        patience_s=180,
        expected_s=2,
    ),
    Step(
        "start-api",
        "Start the control plane on the node",
        "nodes.start",
        roles="control-plane",
        commits=True,
        patience_s=120,
        expected_s=8,
    ),
    Step(
        "ready",
        "Wait until the API server is ready",
        "kubernetes.ready",
        "cluster",
        patience_s=120,
        expected_s=5,
    ),
    Step("settle", "Remove the temporary hard links", "nodes.settle", commits=True, patience_s=30),
    Step("release", "Release the node", "nodes.release", patience_s=30),
)
KUBEADM_PKI = "/etc/kubernetes/pki/"
API_STEPS = ("start-api", "ready")
# Added if etcd's own unit or manifest is laid and its data exists.
START_ETCD_STEP = Step("start", "Start etcd on the node", "nodes.start", commits=True, patience_s=180, expected_s=2)


def get_requested_member(request: OperationRequest[LayOptions]) -> Member:
    return request.settings.member(request.options.member, request.cluster)


def build_requested_node(request: OperationRequest[LayOptions]) -> Node:
    return build_node(request.cluster, request.settings, get_requested_member(request))


def choose_bundle_backup(request: OperationRequest[LayOptions], seen: ClusterState) -> Manifest:
    """Return the requested backup, or the best one whose bundle has files of the node; Refusal if there is none."""
    backup_advice = advise("backup", request.cluster)
    if seen.store_error:
        raise Refusal(f"the store cannot be read: {seen.store_error}; nothing was changed", next=advise("doctor"))
    holding = tuple(each for each in seen.manifests if request.options.member in list_bundle_nodes(each))
    if request.options.snapshot not in {"", LATEST}:
        found = find_backup(
            seen.manifests,
            request.options.snapshot,
            request.cluster,
            seen.related(),
            seen.backups.discounted,
            seen.store_error,
        )
        if why := seen.backups.untrusted.get(found.id, seen.backups.quarantined.get(found.id, "")):
            raise Refusal(f"{found.id}: {why}; nothing was changed", next=advise("snapshots ls", request.cluster))
        if found not in holding:
            raise Refusal(
                f"the bundle of {found.id} has no files of {request.options.member}; nothing was changed",
                next=backup_advice,
            )
        return found
    node = seen.nodes.get(request.options.member)
    lost = find_lost_files(request.settings, node) if isinstance(node, NodeState) else ()
    if most := find_fullest_backup(holding, seen, request.options.member, lost):
        return most
    if usable := [each for each in holding if each in seen.counting and each.cluster_id not in seen.related()]:
        raise Refusal(
            f"the backups with the files of {request.options.member} have another cluster id; nothing was changed",
            next=advise("lay", request.cluster, "--node", request.options.member, "--snapshot", usable[-1].id),
        )
    message = f"no backup that counts has a bundle with files of {request.options.member}; nothing was changed"
    raise Refusal(message, next=backup_advice)


def find_lost_files(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    """List missing files that a survey sees: units by name; manifests, etcd certificates and keys by path."""
    processes = (settings.etcd.process, *(each.process for each in settings.control_plane))
    units = (node.units.get(each) for each in processes)
    keys = (key.path for key in node.signs.keys if not key.sha256)
    return (*(unit.unit for unit in units if unit and unit.load == "not-found"), *node.signs.absent, *keys)


def find_fullest_backup(
    manifests: Iterable[Manifest], seen: ClusterState, name: str, lost: tuple[str, ...]
) -> Manifest | None:
    """Return the newest of the backups that hold most of the missing files.

    A backup taken after the loss holds fewer files of the node. A damaged bundle is the last choice.
    """
    counting = [
        each
        for each in manifests
        if each.counts and each.id not in seen.backups.discounted and list_bundle_files(each, name)
    ]
    counting = [each for each in counting if each.id not in seen.backups.damaged_bundles] or counting
    has = {each.id: len(list_files_in_backup(each, name, lost)) for each in counting}
    most = max(has.values(), default=0)
    return find_newest_backup((each for each in counting if has[each.id] == most), seen.related())


def list_files_in_backup(manifest: Manifest, name: str, lost: tuple[str, ...]) -> tuple[str, ...]:
    held = list_bundle_files(manifest, name)
    return tuple(each for each in lost if any(path == each or path.endswith(f"/{each}") for path in held))


def list_bundle_nodes(manifest: Manifest) -> frozenset[str]:
    return frozenset(node for nodes in get_bundle_files(manifest).values() for node in nodes)


def get_bundle_files(manifest: Manifest) -> dict[str, tuple[str, ...]]:
    """Map each path of the bundle to the nodes that have the file; empty without a bundle."""
    return dict(manifest.bundle.files) if manifest.bundle else {}


def list_bundle_files(manifest: Manifest, node: str) -> tuple[str, ...]:
    """List a node's files in the bundle. Paths that a backup never takes are ignored, wherever they come from."""
    return tuple(
        sorted(path for path, nodes in get_bundle_files(manifest).items() if node in nodes and is_bundle_path(path))
    )


def find_foreign_address(manifest: Manifest, member: Member, node: NodeState) -> str:
    """Return an address in the member's files that its machine no longer has; "" if there is none."""
    urls = [url for each in manifest.members if each.name == member.name for url in each.peer_urls]
    foreign = set(list_url_hosts(urls)) - set(member.hosts)
    if node.signs.addresses and (listened := manifest.flags.get(member.name, {}).get("listen-peer-urls")):
        addresses = filter(None, map(normalize_address, list_url_hosts(listened.split(","))))
        foreign |= set(addresses) - node.signs.addresses
    return min((each for each in foreign if not is_loopback(each)), default="")


def advise_new_address(cluster: str, seen: ClusterState, name: str) -> Advice:
    """Advise the way for a blank machine that has another address than the member whose place it takes."""
    if not seen.has_quorum:
        return advise(
            "page", "restore-without-node", comment=f"restore without {name}, and add the machine afterwards"
        )
    comment = f"in the inventory, give {name} its old addresses, and add this machine under a new name; then"
    return advise("page", "migrate", comment=comment, then=advise("migrate", cluster, "--remove", name))


def build_lay_probe(request: OperationRequest[LayOptions], manifest: Manifest) -> Probe:
    """Probe each path where a file of the node would be laid, the folders above it, and the authorities' keys."""
    held = list_bundle_files(manifest, request.options.member)
    return Probe(
        paths=(
            *held,
            *(get_lay_path(path, list_pod_manifests(request.settings)) for path in held),
            *list_parent_directories(held),
            *(key for path in held for key in list_ca_key_paths(path)),
        )
    )


def list_pod_manifests(settings: Cluster) -> tuple[str, ...]:
    """List the manifests of static pods, etcd's own included."""
    named = (settings.etcd.manifest, *(each.manifest for each in settings.control_plane))
    return tuple(each for each in named if each)


def plan_lay(request: OperationRequest[LayOptions], seen: ClusterState, manifest: Manifest, there: NodeState) -> Plan:
    """Plan which files are laid and what starts then; Busy or Refusal if it is impossible or nothing is missing."""
    require_unclaimed(request.cluster, seen)
    member, node = get_requested_member(request), seen.nodes.get(request.options.member)
    if not isinstance(node, NodeState):
        why = node.reason if isinstance(node, NoAnswer) else "it was not asked"
        message = f"{member.name} cannot be inspected: {why}; nothing was changed"
        raise Refusal(message, next=advise("inspect", request.cluster))
    require_mounts(seen, (member.name,))
    if address := find_foreign_address(manifest, member, node):
        message = f"the files of {member.name} in {manifest.id} are made for {address}, which this machine is not"
        raise Refusal(f"{message}; nothing was changed", next=advise_new_address(request.cluster, seen, member.name))
    own = build_node_plan(request, member, seen)
    if member.name in find_frozen_processes(request.settings, seen) and own.etcd.before == FROZEN_STATE:
        message = f"{member.name} is frozen, but its control plane would have to start; nothing was changed"
        raise Refusal(message, next=advise("thaw", request.cluster))
    lays, makes = find_missing_files(request, manifest, there)
    if not lays:
        raise Refusal(
            f"{member.name} has all files that {manifest.id} contains for it; nothing was changed",
            next=advise("inspect", request.cluster),
        )
    assert manifest.bundle
    steps = tuple(select_lay_steps(request.settings, node))
    clients = replace(own.clients, firewall=False)  # etcd starts on the data that it had
    whole = build_fence_plan(request, seen, "lay", steps, (replace(own, clients=clients, lays=lays, makes=makes),))
    bundle = manifest.bundle
    kubernetes = request.settings.kubernetes
    chosen = replace(
        whole.chosen,
        snapshot=build_snapshot_ref(manifest, request.settings.backup.identities),
        bundle=BundleRef(bundle.key, bundle.sha256, bundle.stored_sha256),
        kubeconfig=kubernetes.kubeconfig if kubernetes else "",
        api_urls=tuple(select_own_urls(kubernetes.api_urls, member)) if kubernetes else (),
    )
    return replace(
        whole,
        chosen=chosen,
        losses=("nothing: existing files are neither overwritten nor removed",),
        changes=tuple(list_manual_work(request, manifest, lays, there)),
        afterwards=tuple(list_lay_followups(request, seen, node)),
    )


def list_manual_work(
    request: OperationRequest[LayOptions], manifest: Manifest, lays: tuple[tuple[str, str], ...], there: NodeState
) -> Iterator[str]:
    """Name the keys that neither the node nor the backup has, and the static pods that Quorate does not start."""
    available = {*there.paths, *list_bundle_files(manifest, request.options.member)}
    own = list_pod_manifests(request.settings)
    authorities = (list_ca_key_paths(path) for _, path in lays if path.startswith(KUBEADM_PKI))
    if own and (keys := [paths[0] for paths in authorities if paths and available.isdisjoint(paths)]):
        yield (
            f"copy {', '.join(keys)} from another control-plane node first, if that has them: the backup does not, "
            "and kubeadm's controller manager does not run without the key of its authority"
        )
    for place, path in lays:
        if place != path and path not in own:
            yield f"{path} is not started; start it with `mv {shlex.join((place, path))}`"


def select_lay_steps(settings: Cluster, node: NodeState) -> Iterator[Step]:
    """Start nothing if etcd has no data: an API server would wait for it in vain."""
    starts = not has_no_data(settings, node)
    lost = node.units.get(settings.etcd.process, UnitState(settings.etcd.process)).load == "not-found"
    for step in LAY_STEPS:
        if step.key not in API_STEPS or (starts and settings.control_plane):
            yield step
        if step.key == "lay" and starts and lost:
            yield START_ETCD_STEP


def has_no_data(settings: Cluster, node: NodeState) -> bool:
    return not node.has_database(settings.etcd.data_dir)


def list_lay_followups(request: OperationRequest[LayOptions], seen: ClusterState, node: NodeState) -> Iterator[str]:
    """Name what remains to do if etcd has lost its data too."""
    if has_no_data(request.settings, node):
        gives = "replace-member" if seen.has_quorum else "restore"
        yield f"{request.options.member} has no etcd data: a {gives} provides it and starts the control plane"


def advise_after_lay(plan: Plan) -> Advice:
    """Return the next command; none if the node runs again."""
    if not plan.afterwards:
        return NO_ADVICE
    if not plan.had_quorum:
        return advise("status")
    return advise("replace-member", plan.chosen.cluster, plan.chosen.shares[0].member)


def find_missing_files(
    request: OperationRequest[LayOptions], manifest: Manifest, there: NodeState
) -> tuple[tuple[tuple[str, str], ...], tuple[str, ...]]:
    """List missing files as pairs of target path and bundle path, and missing folders.

    A manifest that is parked by a fence is not missing. The kubelet's folder counts, since a start moves manifests
    there. The pods of a virtual IP need no data, so their manifests go there at once, after all other files.
    """
    manifests = list_pod_manifests(request.settings)
    pairs = [(get_lay_path(path, manifests), path) for path in list_bundle_files(manifest, request.options.member)]
    missing = [(at, of) for at, of in pairs if at not in there.paths and of not in there.paths]
    endpoint_pods = [of for at, of in missing if at != of and has_endpoint_name(of)]
    lays = (*(pair for pair in missing if pair[1] not in endpoint_pods), *((path, path) for path in endpoint_pods))
    return lays, tuple(
        each for each in list_parent_directories(path for pair in lays for path in pair) if each not in there.paths
    )


def select_own_urls(urls: Iterable[str], member: Member) -> Iterator[str]:
    """Select the URLs of the node's own API server; all URLs if none names it, since one name may serve several."""
    own = [url for url in urls if urlsplit(url).hostname in {member.host, member.name}]
    yield from own or urls


RUNBOOK = get_runbook("lay")
PROCEDURE = Procedure(steps=LAY_STEPS, result=OperationResult)
