"""Decide how the objects of a backup are created again: which ones, in which form, and in which order.

`snapshots extract` writes the result into files, and `undelete` sends it to the API server.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorate.kubernetes.claim_volumes import (
    CLAIM,
    STATEFUL_SET,
    BoundClaim,
    RetainedVolume,
    UnselectedClaim,
    choose_volume,
    find_retained_volume,
    is_claim_of,
    list_bound_claims,
)
from quorate.kubernetes.kinds import KubeObject, ObjectSelector, get_group_kind
from quorate.kubernetes.object_cleanup import clean_object, describe_cleanup, list_field_managers
from quorate.kubernetes.skipped_objects import (
    FINISHED_REASON,
    TERMINATING_REASON,
    UNREAD_KINDS,
    NamespaceContents,
    ObjectRemark,
    SkipRules,
)

SECRET = ("", "Secret")
# The order in which Helm installs them; all other kinds come last.
KIND_ORDER = (
    ("", "Namespace"),
    ("apiextensions.k8s.io", "CustomResourceDefinition"),
    ("networking.k8s.io", "NetworkPolicy"),
    ("", "ResourceQuota"),
    ("", "LimitRange"),
    ("policy", "PodDisruptionBudget"),
    ("", "ServiceAccount"),
    SECRET,
    ("", "ConfigMap"),
    ("", "PersistentVolume"),
    CLAIM,
    ("rbac.authorization.k8s.io", "ClusterRole"),
    ("rbac.authorization.k8s.io", "Role"),
    ("rbac.authorization.k8s.io", "RoleBinding"),
    ("", "Service"),
    ("", "Endpoints"),
    ("discovery.k8s.io", "EndpointSlice"),
    ("apps", "DaemonSet"),
    ("", "Pod"),
    ("", "ReplicationController"),
    ("apps", "ReplicaSet"),
    ("apps", "Deployment"),
    ("autoscaling", "HorizontalPodAutoscaler"),
    STATEFUL_SET,
    ("batch", "Job"),
    ("batch", "CronJob"),
    ("networking.k8s.io", "Ingress"),
)
KIND_RANKS = {kind: rank for rank, kind in enumerate(KIND_ORDER)}
# Kubernetes sets these finalizers by itself, when it creates or deletes an object.
OWN_FINALIZERS = frozenset(
    {
        "batch.kubernetes.io/job-tracking",
        "customresourcecleanup.apiextensions.k8s.io",
        "foregroundDeletion",
        "kubernetes.io/pv-protection",
        "kubernetes.io/pvc-protection",
        "orphan",
        "resource.kubernetes.io/delete-protection",
        "service.kubernetes.io/load-balancer-cleanup",
    }
)


@dataclass(frozen=True, slots=True)
class RecreatedObject:
    """An object to create, and the metadata that can only be set afterwards."""

    manifest: KubeObject
    old_uid: str = ""
    owners: tuple[dict[str, Any], ...] = ()  # with the old uids; the garbage collector deletes what has these
    field_managers: tuple[dict[str, Any], ...] = ()  # a creation gives all fields to its own client
    former: KubeObject = field(default_factory=dict)  # as it was
    key: str = ""  # in etcd; only an undelete knows it
    revision: int = 0  # of the state that it is from

    @property
    def kind(self) -> str:
        return str(self.manifest["kind"])

    @property
    def name(self) -> str:
        return str(self.manifest["metadata"]["name"])

    @property
    def is_secret(self) -> bool:
        return get_group_kind(self.manifest) == SECRET

    @property
    def is_default_account(self) -> bool:
        """True if Kubernetes creates an object of this name in a new namespace, without the settings of this one."""
        return (get_group_kind(self.manifest), self.name) == (("", "ServiceAccount"), "default")

    def build_metadata_patch(self, new_uid_by_old_uid: Mapping[str, str]) -> dict[str, Any]:
        """Build the merge patch that gives the new object its field managers, and the owners that have a new uid."""
        # An empty list would leave the field managers as they are. One empty entry clears them.
        metadata: dict[str, Any] = {"managedFields": list(self.field_managers) or [{}]}
        known_owners = (owner for owner in self.owners if owner["uid"] in new_uid_by_old_uid)
        if owners := [{**owner, "uid": new_uid_by_old_uid[owner["uid"]]} for owner in known_owners]:
            metadata["ownerReferences"] = owners
        return {"metadata": metadata}


@dataclass(frozen=True, slots=True)
class SkippedObject:
    """An object that an undelete does not create, and looks for afterwards. `former` has only its metadata."""

    former: KubeObject
    reason: str
    revision: int = 0
    creator_uid: str = ""  # of the object whose controller should create it


@dataclass(frozen=True, slots=True)
class Recreation:
    """The objects in the order in which they have to be created, and all that does not come back as it was."""

    objects: tuple[RecreatedObject, ...] = ()
    definitions: tuple[RecreatedObject, ...] = ()  # of the custom resources; the cluster may have newer ones
    volumes: tuple[RetainedVolume, ...] = ()
    left_out: tuple[ObjectRemark, ...] = ()
    changed: tuple[ObjectRemark, ...] = ()
    unread: tuple[ObjectRemark, ...] = ()
    bound_claims: tuple[BoundClaim, ...] = ()
    unselected_claims: tuple[UnselectedClaim, ...] = ()
    awaited: tuple[SkippedObject, ...] = ()  # controllers should create these again
    withheld: tuple[SkippedObject, ...] = ()  # nobody creates these again, unless a person names them
    owner_uids: tuple[str, ...] = ()  # of the objects that had dependents; only the exact way knows them
    sealed_keys: tuple[str, ...] = ()  # of the records that the exact way has read, and cannot open

    @property
    def kinds(self) -> dict[str, int]:
        return dict(Counter(each.kind for each in self.objects))

    @property
    def secrets(self) -> tuple[str, ...]:
        return tuple(each.name for each in self.objects if each.is_secret)

    @property
    def finished(self) -> tuple[ObjectRemark, ...]:
        """The objects that are left out only because they would run again."""
        return tuple(remark for remark in self.left_out if remark.reason == FINISHED_REASON)


def plan_recreation(contents: NamespaceContents, wanted: tuple[ObjectSelector, ...] = ()) -> Recreation:
    """Select, clean and order objects: the namespace with everything in it, or only the wanted objects."""
    rules = SkipRules(contents)
    kept = [contents.namespace] if contents.namespace and not wanted else []
    left_out = list(contents.elsewhere)
    if not wanted:
        left_out += (ObjectRemark(kind, "", reason) for kind, reason in UNREAD_KINDS.items())
    for each in drop_duplicates(contents.objects):
        selectors = [selector for selector in wanted if selector.has(each)]
        if wanted and not selectors:
            continue
        if reason := rules.find_skip_reason(each, is_named=any(selector.name for selector in selectors)):
            left_out.append(make_remark(each, reason))
        else:
            kept.append(each)
    kept.sort(key=get_creation_rank)

    definitions = {(each["spec"]["group"], each["spec"]["names"]["kind"]): each for each in contents.definitions}
    kept_uids = {each["metadata"]["uid"] for each in kept}
    objects, changed = list[RecreatedObject](), list[ObjectRemark]()
    for each in kept:
        manifest = clean_object(each)
        reasons = [*describe_cleanup(each, manifest), *describe_lost_metadata(each, kept_uids)]
        if get_group_kind(each) == CLAIM:
            manifest, volume_reason = choose_volume(manifest, contents.volumes)
            reasons.append(volume_reason)
        if has_plain_status(each, definitions.get(get_group_kind(each))):
            manifest["status"] = each["status"]
        elif rules.has_finished(each):
            reasons.append("it had finished, and it runs again")
        objects.append(build_recreated_object(each, manifest))
        changed += (make_remark(each, reason) for reason in reasons if reason)
    if contents.namespace and contents.namespace["metadata"].get("deletionTimestamp"):
        changed.append(make_remark(contents.namespace, TERMINATING_REASON))

    needed = (definitions[kind] for kind in sorted(definitions.keys() & set(map(get_group_kind, kept))))
    claims = [each for each in kept if get_group_kind(each) == CLAIM]
    return Recreation(
        objects=tuple(objects),
        definitions=tuple(build_recreated_object(each, clean_object(each)) for each in needed),
        volumes=tuple(volume for claim in claims if (volume := find_retained_volume(claim, contents.volumes))),
        left_out=tuple(left_out),
        changed=tuple(changed),
        unread=contents.unread,
        bound_claims=tuple(list_bound_claims(claims, contents.volumes)),
        unselected_claims=tuple(list_unselected_claims(contents.objects, kept)),
    )


def list_unselected_claims(objects: Iterable[KubeObject], kept: list[KubeObject]) -> Iterator[UnselectedClaim]:
    """List the claims that are not kept, although their StatefulSet is."""
    kept_uids = {each["metadata"]["uid"] for each in kept}
    stateful_sets = [each for each in kept if get_group_kind(each) == STATEFUL_SET]
    for each in drop_duplicates(objects):
        metadata = each["metadata"]
        if get_group_kind(each) == CLAIM and metadata["uid"] not in kept_uids:
            owners = (owner["metadata"]["name"] for owner in stateful_sets if is_claim_of(metadata["name"], owner))
            yield from (UnselectedClaim(metadata["name"], metadata["namespace"], owner) for owner in owners)


def build_recreated_object(each: KubeObject, manifest: KubeObject) -> RecreatedObject:
    metadata = each["metadata"]
    owners = tuple(metadata.get("ownerReferences") or ())
    return RecreatedObject(manifest, metadata.get("uid", ""), owners, tuple(list_field_managers(each)), each)


def describe_lost_metadata(each: KubeObject, kept_uids: set[str]) -> Iterator[str]:
    """Name the owners that are not created with the object, and the finalizers that Kubernetes does not set."""
    for owner in each["metadata"].get("ownerReferences") or ():
        if owner["uid"] not in kept_uids:
            yield f"its owner {owner['kind']}/{owner['name']} is not created with it, so it may stay without an owner"
    if finalizers := list_foreign_finalizers(each):
        yield f"it lacks the finalizer {', '.join(finalizers)} until a controller or the next apply sets it again"


def list_foreign_finalizers(each: KubeObject) -> list[str]:
    return [name for name in each["metadata"].get("finalizers") or () if name not in OWN_FINALIZERS]


def has_plain_status(each: KubeObject, definition: KubeObject | None) -> bool:
    """Tell whether the status of a custom resource is a field like any other, which a creation sets too."""
    version = each["apiVersion"].rpartition("/")[2]
    versions = definition["spec"]["versions"] if definition else ()
    return "status" in each and any(
        entry["name"] == version and "status" not in (entry.get("subresources") or {}) for entry in versions
    )


def make_remark(each: KubeObject, reason: str) -> ObjectRemark:
    return ObjectRemark(each["kind"], each["metadata"]["name"], reason)


def drop_duplicates(objects: Iterable[KubeObject]) -> Iterable[KubeObject]:
    """Keep the first of several objects with one uid: an API server serves some objects in two groups."""
    object_by_uid = dict[str, KubeObject]()
    for each in objects:
        object_by_uid.setdefault(each["metadata"]["uid"], each)
    return object_by_uid.values()


def get_creation_rank(each: KubeObject) -> tuple[int, str, str]:
    return KIND_RANKS.get(get_group_kind(each), len(KIND_RANKS)), each["kind"], each["metadata"]["name"]
