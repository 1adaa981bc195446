"""Compare the objects of a backup with those of the cluster, and decide which of them are created."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.common.advice import advise
from quorate.engine.undeletion import (
    ObjectName,
    Omission,
    UndeleteChoice,
    Undeletion,
    Untouched,
    VolumeBinding,
    name_claim_data,
)
from quorate.kubernetes.claim_volumes import STATEFUL_SET, BoundClaim, UnselectedClaim, give_up_volume
from quorate.kubernetes.kinds import KubeObject, get_group_kind
from quorate.kubernetes.object_cleanup import CREATING_MANAGER
from quorate.kubernetes.recreation import KIND_RANKS, RecreatedObject, Recreation
from quorate.kubernetes.skipped_objects import HISTORY_KINDS, ObjectRemark

DEFINITION_KIND = "CustomResourceDefinition"
CONTAINER_KINDS = frozenset({"Namespace", DEFINITION_KIND})  # other objects cannot be created before them
CLAIM_KIND = "PersistentVolumeClaim"

LiveState = Mapping[ObjectName, KubeObject]  # the objects that the cluster has, among those that were asked for


@dataclass(frozen=True, slots=True)
class Resource:
    """The place of a kind in the API."""

    api_version: str
    plural: str
    is_namespaced: bool

    def format_collection(self, namespace: str) -> str:
        root = "apis" if "/" in self.api_version else "api"
        scope = f"/namespaces/{namespace}" if self.is_namespaced else ""
        return f"/{root}/{self.api_version}{scope}/{self.plural}"


def name_object(manifest: KubeObject) -> ObjectName:
    metadata = manifest["metadata"]
    return ObjectName(manifest["apiVersion"], manifest["kind"], metadata.get("namespace", ""), metadata["name"])


def name_namespace(namespace: str) -> ObjectName:
    return ObjectName("v1", "Namespace", "", namespace)


def name_volume(volume: str) -> ObjectName:
    return ObjectName("v1", "PersistentVolume", "", volume)


def name_claim(claim: UnselectedClaim) -> ObjectName:
    return ObjectName("v1", CLAIM_KIND, claim.namespace, claim.name)


def name_owners(each: RecreatedObject) -> dict[str, ObjectName]:
    """Name the owners of an object by their former uids. The namespace is ignored for a kind that has none."""
    namespace = name_object(each.manifest).namespace
    return {
        owner["uid"]: ObjectName(owner.get("apiVersion", ""), owner["kind"], namespace, owner["name"])
        for owner in each.owners
    }


def index_objects(recreation: Recreation) -> dict[ObjectName, RecreatedObject]:
    """Return the objects by name in the order of their creation, in which a custom resource follows what it owns.

    A controller that sees its object at once creates what belongs to it, such as a Secret with a new password.
    An owner of a ranked kind keeps its place: a token needs its account, and a StatefulSet needs its claims.
    """
    objects = (*recreation.definitions, *recreation.objects)
    dependents = dict[str, list[RecreatedObject]]()
    for each in objects:
        if each.kind not in CONTAINER_KINDS:
            for owner in each.owners:
                dependents.setdefault(owner["uid"], []).append(each)
    ordered, visited = dict[ObjectName, RecreatedObject](), set[str]()

    def add_object(each: RecreatedObject) -> None:
        if each.old_uid in visited:
            return
        visited.add(each.old_uid)
        for dependent in () if get_group_kind(each.manifest) in KIND_RANKS else dependents.get(each.old_uid, ()):
            add_object(dependent)
        ordered[name_object(each.manifest)] = each

    for each in objects:
        add_object(each)
    return ordered


def index_bound_claims(recreation: Recreation) -> dict[ObjectName, BoundClaim]:
    return {name_object(each.manifest): each for each in recreation.bound_claims}


def list_compared_names(recreation: Recreation) -> tuple[ObjectName, ...]:
    """List what `compare_objects` has to know of the cluster: the objects, their namespaces, claims and volumes."""
    names = tuple(index_objects(recreation))
    namespaces = (name_namespace(name.namespace) for name in names if name.namespace)
    volumes = (name_volume(each.volume) for each in recreation.bound_claims)
    withheld = (name_object(each.former) for each in recreation.withheld)
    return tuple(
        dict.fromkeys((*names, *namespaces, *volumes, *withheld, *map(name_claim, recreation.unselected_claims)))
    )


def list_defined_resources(definition: KubeObject) -> dict[tuple[str, str], Resource]:
    """Return the resources of a CustomResourceDefinition by API version and kind."""
    spec = definition["spec"]
    versions = (f"{spec['group']}/{each['name']}" for each in spec["versions"] if each["served"])
    names, is_namespaced = spec["names"], spec["scope"] == "Namespaced"
    return {(each, names["kind"]): Resource(each, names["plural"], is_namespaced) for each in versions}


def is_terminating(live: KubeObject) -> bool:
    return bool(live["metadata"].get("deletionTimestamp"))


def list_owner_uids(live: KubeObject) -> set[str]:
    return {each["uid"] for each in live["metadata"].get("ownerReferences") or ()}


def is_unfinished(live: KubeObject) -> bool:
    """Tell whether an undelete has created the object, and has not yet given it its owners."""
    return any(each.get("manager") == CREATING_MANAGER for each in live["metadata"].get("managedFields") or ())


def has_written_status(live: KubeObject) -> bool:
    return any(each.get("subresource") == "status" for each in live["metadata"].get("managedFields") or ())


def is_untouched_account(live: KubeObject) -> bool:
    """Tell whether a service account is as its controller has created it."""
    written = (*map(live["metadata"].get, ("labels", "annotations")), live.get("imagePullSecrets"))
    return not any(written) and "automountServiceAccountToken" not in live


def has_other_addresses(manifest: KubeObject, live: KubeObject) -> bool:
    """Tell whether a Service lacks a node port or the cluster IP that its manifest asks for."""

    def list_addresses(spec: KubeObject) -> set[str | int]:
        ports = (port.get("nodePort") for port in spec.get("ports") or ())
        return set(filter(None, (spec.get("clusterIP"), spec.get("healthCheckNodePort"), *ports)))

    is_service = (manifest["apiVersion"], manifest["kind"]) == ("v1", "Service")
    return is_service and not list_addresses(manifest["spec"]) <= list_addresses(live["spec"])


def select_lasting(live: LiveState) -> LiveState:
    """Leave out what is being deleted, by itself or with its namespace or its definition."""
    going = {name for name, each in live.items() if is_terminating(each)}
    kinds = {kind for name in going if name.kind == DEFINITION_KIND for kind in list_defined_resources(live[name])}
    return {
        name: each
        for name, each in live.items()
        if not ({name, name_namespace(name.namespace)} & going or (name.api_version, name.kind) in kinds)
    }


def drop_orphans(objects: Mapping[ObjectName, RecreatedObject], live: LiveState) -> LiveState:
    """Leave out what the garbage collector is about to delete, because all its owners are deleted."""
    while True:
        gone = {each.old_uid for each in objects.values()} - {each["metadata"]["uid"] for each in live.values()}
        owners = {name: each["metadata"].get("ownerReferences") for name, each in live.items()}
        orphans = {name for name, listed in owners.items() if listed and all(each["uid"] in gone for each in listed)}
        if not orphans:
            return live
        live = {name: each for name, each in live.items() if name not in orphans}


def lacks_settings(each: RecreatedObject, live: KubeObject) -> bool:
    """Tell whether Kubernetes has put an empty account `default` in the place of one with settings."""
    is_replaced = each.is_default_account and live["metadata"]["uid"] != each.old_uid
    return is_replaced and is_untouched_account(live) and not is_untouched_account(each.manifest)


def is_superseded(each: RecreatedObject, live: LiveState) -> bool:
    """Tell whether the object is a former rollout of a workload that somebody has created again."""
    return get_group_kind(each.manifest) in HISTORY_KINDS and any(
        owner in live and live[owner]["metadata"]["uid"] != uid for uid, owner in name_owners(each).items()
    )


def find_volume_obstacle(claim: ObjectName, former: BoundClaim, volume: KubeObject | None) -> str:
    """Return why a claim that does not exist may not get its former volume again; "" if it may."""
    name = former.volume
    if volume is None:
        return "" if former.was_retained else f"its volume {name} was not retained, and is deleted"
    if "spec" not in volume:
        return f"the record of its volume {name} cannot be read"
    holder = volume["spec"].get("claimRef") or {}
    if holder and (holder.get("namespace"), holder.get("name")) != (claim.namespace, claim.name):
        return f"its volume {name} now belongs to the claim {holder.get('name')} in {holder.get('namespace')}"
    if is_terminating(volume):
        return f"its volume {name} is being deleted"
    policy, is_reserved = volume["spec"].get("persistentVolumeReclaimPolicy"), holder and not holder.get("uid")
    if policy != "Retain" and not is_reserved:  # Kubernetes may have begun to erase it
        return f"its volume {name} has the reclaim policy {policy} (only a volume with Retain is bound again)"
    return ""


def build_reservation_patch(claim: ObjectName, volume: KubeObject) -> KubeObject:
    """Reserve the volume for the next claim of this name. The patch fails if the volume has changed meanwhile."""
    holder = {"namespace": claim.namespace, "name": claim.name, "uid": None, "resourceVersion": None}
    return {"metadata": {"resourceVersion": volume["metadata"]["resourceVersion"]}, "spec": {"claimRef": holder}}


def compare_objects(
    choice: UndeleteChoice, recreation: Recreation, live: LiveState, unserved: Iterable[ObjectName]
) -> tuple[Undeletion, Untouched]:
    """Decide what is created. `unserved` are the objects whose kind the cluster does not have in their version."""
    objects, lasting = index_objects(recreation), select_lasting(live)
    objects = {name: each for name, each in objects.items() if not is_superseded(each, lasting)}
    lasting = {
        name: each for name, each in lasting.items() if not (name in objects and lacks_settings(objects[name], each))
    }
    missing = [name for name in objects if name not in lasting]
    reasons = {name: f"the cluster does not serve {name.kind} in {name.api_version}" for name in unserved}
    for name in missing:
        home = name_namespace(name.namespace)
        if name.namespace and home not in lasting and home not in objects:
            reasons[name] = f"the namespace {name.namespace} is deleted too; undelete the namespace"
    creates = tuple(name for name in missing if name not in reasons)
    binds, volume_losses = choose_volumes(recreation, creates, live, lasting)
    existing = tuple(name for name in objects if name in lasting)
    renewed_uids = set() if choice.is_exact else {objects[name].old_uid for name in creates}
    completes = tuple(
        name for name in existing if is_unfinished(lasting[name]) or renewed_uids & list_owner_uids(lasting[name])
    )
    lost = (
        *(Omission(name.format_outside(choice.namespace), reasons[name]) for name in missing if name in reasons),
        *volume_losses,
        *describe_replaced_claims(choice, {objects[name].key: name for name in creates}),
        *describe_missing_claims(recreation, creates, lasting),
        *convert_remarks(select_changes(recreation, creates)),
        *convert_remarks(recreation.unread),
    )
    return (
        Undeletion(choice.namespace, choice.selectors, choice.moment, creates, binds, completes),
        Untouched(existing, tuple(convert_remarks(recreation.left_out)), lost),
    )


def choose_volumes(
    recreation: Recreation, creates: tuple[ObjectName, ...], live: LiveState, lasting: LiveState
) -> tuple[tuple[VolumeBinding, ...], tuple[Omission, ...]]:
    """Return the claims that get their volumes again, and why the others do not.

    The volume in the cluster decides, because a person may have changed its policy after the backup.
    """
    binds, lost = list[VolumeBinding](), list[Omission]()
    created = set(creates)
    for claim, former in index_bound_claims(recreation).items():
        name = former.volume
        subject, volume = name_claim_data(claim), live.get(name_volume(name))
        obstacle = find_volume_obstacle(claim, former, volume)
        if claim not in created:
            is_replaced = claim in lasting and lasting[claim].get("spec", {}).get("volumeName") != name
            if is_replaced and (former.was_retained or not obstacle):
                fate = ", which still exists and can be bound again" if volume and not obstacle else ""
                reason = f"a new claim has this name; the former one had the volume {name}{fate}"
                lost.append(Omission(subject, reason, next=str(advise("page", "undelete", comment="has the steps"))))
        elif obstacle:
            _, consequence = give_up_volume(former.manifest)
            lost.append(Omission(subject, f"{obstacle}; {consequence}"))
        else:
            binds.append(VolumeBinding(claim, name))
            if volume is None:  # another volume may name the same disk by now, so a person has to decide
                advice = f"if its disk is still there and unused, undelete it with `--cluster-scoped pv/{name}`"
                lost.append(Omission(subject, f"the claim waits for its volume {name}, which is deleted; {advice}"))
    return tuple(binds), tuple(lost)


def describe_replaced_claims(choice: UndeleteChoice, created: Mapping[str, ObjectName]) -> Iterator[Omission]:
    """Name the claims that were deleted twice. The second one comes back, and the first one may have had the data."""
    for key, revision in (each for state in choice.states for each in state.replaced_claims):
        if claim := created.get(key):
            yield Omission(
                name_claim_data(claim),
                "this claim had replaced one that was deleted before, and that may have had another volume; "
                f"for that one, add `--deletion {revision}` while no claim has this name",
                next=str(advise("page", "undelete", comment="has the steps")),
            )


def describe_missing_claims(
    recreation: Recreation, creates: tuple[ObjectName, ...], lasting: LiveState
) -> Iterator[Omission]:
    """Name the claims that a StatefulSet replaces with empty ones, because they are neither there nor created."""
    created = {name.name for name in creates if (name.group, name.kind) == STATEFUL_SET}
    for each in recreation.unselected_claims:
        if each.stateful_set in created and name_claim(each) not in lasting:
            yield Omission(
                name_claim_data(name_claim(each)),
                f"this claim is missing too, so statefulset.apps/{each.stateful_set} creates an empty one; "
                f"to bring it back, add `pvc/{each.name}` to the command",
            )


def select_changes(recreation: Recreation, creates: tuple[ObjectName, ...]) -> Iterator[ObjectRemark]:
    """Select the remarks on objects that are created. `choose_volumes` knows more about volumes."""
    created = {(name.kind, name.name) for name in creates}
    volume_remarks = {each.remark for each in recreation.bound_claims}
    for each in recreation.changed:
        if (each.kind, each.name) in created and each.reason not in volume_remarks:
            yield each


def convert_remarks(remarks: Iterable[ObjectRemark]) -> Iterator[Omission]:
    return (Omission("/".join(filter(None, (each.kind.lower(), each.name))), each.reason) for each in remarks)
