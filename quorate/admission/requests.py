"""Rebuild a request from the daemon's own inventory, and refuse one that was made from a different inventory.

A request contributes the name of the cluster and the choices of a person. Every setting comes from the daemon. A
difference in members, stores, recipients or approval rules is refused, because the person would otherwise confirm
something else than the daemon does. References may differ, since another machine keeps its keys at other paths.
"""

from collections.abc import Iterable
from dataclasses import replace

from quorate.backup.request import BackupRequest, build_backup_request
from quorate.backup_runbooks.prune import PruneRequest, build_prune_request
from quorate.backup_runbooks.verify import VerifyRequest, build_verify_request
from quorate.common.advice import advise
from quorate.common.errors import OtherInventory, Refusal
from quorate.common.operation_ids import is_operation_id
from quorate.drill.authorization import build_drill_request
from quorate.drill.prove import ProveRequest, build_prove_request
from quorate.drill.runbook import DrillRequest
from quorate.engine.approval import check_requester_name
from quorate.engine.approved_plan import ApprovedPlan, NodePlan
from quorate.engine.operation import AdoptedOperation, OperationRequest, apply_authority, consent_to_sudo_log
from quorate.engine.options import RestoreOptions
from quorate.etcd.members import build_etcd_target
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.remote.command import NO_LOGIN, list_machines
from quorate.restore.former_members import RemovedMember, drop_removed_members

AnyRequest = OperationRequest | BackupRequest | VerifyRequest | ProveRequest | PruneRequest | DrillRequest


def admit_request[R: AnyRequest](request: R, inventory: Inventory) -> R:
    """Return the request with the settings of `inventory`. OtherInventory names the fields that differ."""
    check_request_names(request, inventory)
    own = rebuild_request(request, inventory)
    requested_fields, own_fields = read_compared_fields(request), read_compared_fields(own)
    if differing := [name for name, value in requested_fields.items() if own_fields.get(name, value) != value]:
        raise OtherInventory(
            f"the request differs from the daemon's inventory in {', '.join(differing)} of {request.cluster}"
        )
    planned = own.restore if isinstance(own, DrillRequest) else own
    if isinstance(planned, OperationRequest) and not planned.incident:
        check_requester_name(own.actor, inventory.cluster(own.cluster).approval)
    assert isinstance(own, type(request))
    return own


def admit_restore(
    request: OperationRequest, inventory: Inventory, removed: Iterable[RemovedMember]
) -> OperationRequest:
    """Admit a restore, also from a copy of the inventory from which the `removed` members are deleted already."""
    check_request_names(request, inventory)
    narrowed = drop_removed_members(inventory.cluster(request.cluster), removed)
    if set(narrowed.members) == set(request.settings.members):
        inventory = inventory.model_copy(update={"clusters": {**inventory.clusters, request.cluster: narrowed}})
    return admit_request(request, inventory)


def admit_adoption(request: OperationRequest, adopted: AdoptedOperation, inventory: Inventory) -> OperationRequest:
    """Continue the operation that the daemon has found on the nodes. Its plan stays as it was approved."""
    if adopted.plan.operation != request.operation:
        raise Refusal(
            f"the nodes of {request.cluster} are claimed by {adopted.plan.operation}, not by {request.operation}",
            next=advise("adopt", request.cluster),
        )
    own = rebuild_planned_request(request, inventory)
    return replace(own, adopted=adopted, store=adopted.plan.chosen.store)


def check_request_names(request: AnyRequest, inventory: Inventory) -> None:
    """Refuse names that are unsafe in a path: they name folders here, on the nodes and in the store."""
    options = request.options if isinstance(request, OperationRequest) else None
    kept = options.from_kept if isinstance(options, RestoreOptions) else ""
    for name in (request.operation, *filter(None, (kept,))):
        if not is_operation_id(name):
            raise Refusal(f"{name[:80]!r} is not the id of an operation")
    if isinstance(options, RestoreOptions) and options.file_location:
        raise Refusal("the daemon reads no snapshot file: the command `quorate restore` imports it first")
    if request.cluster not in inventory.clusters:
        raise OtherInventory(f"the daemon's inventory has no cluster {request.cluster[:80]!r}")


def rebuild_request(request: AnyRequest, inventory: Inventory) -> AnyRequest:
    """Build the request that the same command would have made from `inventory`."""
    cluster, operation, actor = request.cluster, request.operation, request.actor
    store = find_own_store(inventory, cluster, request.store)
    match request:
        case OperationRequest():
            return rebuild_planned_request(request, inventory)
        case BackupRequest():
            is_member = request.member in {each.name for each in inventory.cluster(cluster).members}
            own = build_backup_request(inventory, cluster, operation, actor, accepted=request.accepted)
            return replace(own, member=request.member if is_member else "")
        case VerifyRequest():
            verify = build_verify_request(inventory, cluster, operation, actor, store=store)
            within_s = verify.verify_within_s if request.verify_within_s else 0.0
            return replace(verify, verify_within_s=within_s, accepted=request.accepted)
        case ProveRequest():
            on_member = request.on_member is not None
            proof = build_prove_request(
                inventory,
                cluster,
                operation,
                actor,
                request.snapshot,
                request.within_s,
                store=store,
                on_member=on_member,
            )
            return replace(proof, moment=request.moment)
        case PruneRequest():
            return replace(
                build_prune_request(inventory, cluster, operation, actor, store=store), shown=request.shown
            )
        case DrillRequest():
            # The command has demanded --in-production only if its own inventory says production.
            production = cluster if request.settings.environment == "production" else ""
            on_member = bool(request.settings.sandbox and request.settings.sandbox.on_member)
            drill = build_drill_request(
                inventory,
                cluster,
                request.scenario,
                operation,
                actor,
                production,
                request.confirmed,
                on_member=on_member,
            )
            return replace(drill, version=request.version)


def rebuild_planned_request(request: OperationRequest, inventory: Inventory) -> OperationRequest:
    """Rebuild the request of a runbook that changes nodes. Only a schedule or a drill confirms a plan in advance."""
    settings = inventory.cluster(request.cluster)
    own = replace(
        request,
        settings=settings,
        store=find_own_store(inventory, request.cluster, request.store),
        backup=request.backup and build_backup_request(inventory, request.cluster, "", request.actor),
        confirmed=False,
        adopted=None,
    )
    own = apply_authority(consent_to_sudo_log(own) if request.allows_sudo_log else own)
    if request.shown is None or request.shown.digest() != request.approved:
        return own
    shown = use_own_references(request.shown, request.settings, own.settings)
    return replace(own, shown=shown, approved=shown.digest())


def find_own_store(inventory: Inventory, cluster: str, requested: Store) -> Store:
    """Return the cluster's store at the place of `requested`, or else its primary one."""
    stores = [inventory.stores[name] for name in inventory.cluster(cluster).backup.stores]
    return next((each for each in stores if each.place == requested.place), stores[0])


def use_own_references(plan: ApprovedPlan, requested: Cluster, own: Cluster) -> ApprovedPlan:
    """Put the daemon's SSH settings and credentials into a plan that a person has confirmed with their own."""
    requested_login, own_login = (build_etcd_target(each, each.members[0]) for each in (requested, own))

    def convert_node_plan(node_plan: NodePlan) -> NodePlan:
        address = node_plan.target
        requested_target, own_target = (
            replace(each, name=address.name, url=address.url, dial=address.dial, through=address.through)
            for each in (requested_login, own_login)
        )
        requested_ssh, own_ssh = (find_node_ssh(each, node_plan.node.name) for each in (requested, own))
        node = replace(node_plan.node, ssh=replace_if_equal(node_plan.node.ssh, requested_ssh, own_ssh))
        return replace(node_plan, node=node, target=replace_if_equal(node_plan.target, requested_target, own_target))

    identities = plan.snapshot.identities and own.backup.identities
    requested_config, own_config = (
        each.kubernetes.kubeconfig if each.kubernetes else "" for each in (requested, own)
    )
    return replace(
        plan,
        shares=tuple(map(convert_node_plan, plan.shares)),
        snapshot=replace(plan.snapshot, identities=identities),
        kubeconfig=replace_if_equal(plan.kubeconfig, requested_config, own_config),
    )


def find_node_ssh(settings: Cluster, name: str) -> Ssh:
    """Return the SSH settings of a machine; those of the cluster for one that is not in the inventory yet."""
    return next((node.ssh for node in list_machines("", settings) if node.name == name), settings.ssh or NO_LOGIN)


def replace_if_equal[T](value: T, old: T, new: T) -> T:
    return new if value == old else value


def read_compared_fields(request: AnyRequest) -> dict[str, object]:
    """Return what has to agree with the daemon's inventory, by the name of its field there."""
    fields: dict[str, object] = {"backup.store": request.store.place}
    if isinstance(request, OperationRequest | DrillRequest):
        settings = request.settings
        fields["members"] = {(each.name, each.host, each.peer_urls, each.client_urls) for each in settings.members}
        fields["backup.recipients"] = set(settings.backup.recipients)
        fields["approval"] = settings.approval
        is_restore = isinstance(request, OperationRequest) and isinstance(request.options, RestoreOptions)
        if request.backup and not is_restore:  # a restore's backup takes the daemon's copies, and blocks no recovery
            fields["backup.copies"] = list_places(request.backup.copies.values())
    elif isinstance(request, BackupRequest):
        hosts = {each.name: each.host for each in request.nodes}
        fields["members"] = {(each.name, hosts.get(each.name), each.url) for each in request.targets}
        fields["backup.recipients"] = set(request.recipients)
        fields["backup.copies"] = list_places(request.copies.values())
    elif isinstance(request, PruneRequest):
        fields["backup.retention"] = request.retention
    return fields


def list_places(stores: Iterable[Store]) -> list[str]:
    return sorted(each.place for each in stores)
