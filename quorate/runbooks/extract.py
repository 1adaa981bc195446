"""The runbook `extract`: turn one namespace of a backup into manifests, and list what they cannot bring back."""

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorate.advice import advise
from quorate.backup.image_programs import API_SERVER
from quorate.errors import BadInput
from quorate.inventory.machines import DEFAULT_API_SERVER
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.kubernetes.kinds import KubeObject, ObjectSelector
from quorate.kubernetes.manifest_cleanup import clean_object
from quorate.kubernetes.skipped_objects import DELETED_REASON, UNREAD_KINDS, describe_object_changes, find_skip_reason
from quorate.kubernetes.yaml_documents import dump_manifests
from quorate.runbooks.prove import ProveRequest, build_prove_request
from quorate.sandbox.wording import name_sandbox

EXTRACT_VERB = "extract"
SECRET_KIND = "Secret"  # noqa: S105 - an object kind
DEFINITIONS_FOLDER = "definitions"  # a folder
APPLY_BYTES_MAX = 262_144  # `kubectl apply` stores a copy in an annotation; annotations together are limited to this
APPLY_SPARE_BYTES = 4096  # for other annotations
# The order in which Helm installs them; all other kinds come last.
KIND_ORDER = (
    "Namespace",
    "NetworkPolicy",
    "ResourceQuota",
    "LimitRange",
    "PodDisruptionBudget",
    "ServiceAccount",
    SECRET_KIND,
    "ConfigMap",
    "PersistentVolumeClaim",
    "Role",
    "RoleBinding",
    "Service",
    "Endpoints",
    "EndpointSlice",
    "DaemonSet",
    "Pod",
    "ReplicationController",
    "ReplicaSet",
    "Deployment",
    "HorizontalPodAutoscaler",
    "StatefulSet",
    "Job",
    "CronJob",
    "Ingress",
)
KIND_RANKS = {kind: rank for rank, kind in enumerate(KIND_ORDER)}


@dataclass(frozen=True, slots=True)
class ObjectRemark:
    """A remark on one object, or on a whole kind."""

    kind: str
    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class NamespaceContents:
    """A namespace as stored in a backup, with all PersistentVolumes by name and all CustomResourceDefinitions."""

    namespace: KubeObject
    objects: tuple[KubeObject, ...]
    volumes: Mapping[str, KubeObject] = field(default_factory=dict)
    definitions: tuple[KubeObject, ...] = ()
    unread: tuple[ObjectRemark, ...] = ()  # kinds that could not be read
    elsewhere: tuple[ObjectRemark, ...] = ()  # API groups whose objects are in another store than this etcd


@dataclass(frozen=True, slots=True)
class NamespaceExtract:
    """Manifests in the order in which they have to be created. Definitions of custom resources are separate."""

    objects: tuple[KubeObject, ...] = ()
    definitions: tuple[KubeObject, ...] = ()
    left_out: tuple[ObjectRemark, ...] = ()
    changed: tuple[ObjectRemark, ...] = ()
    unread: tuple[ObjectRemark, ...] = ()

    @property
    def kinds(self) -> dict[str, int]:
        return dict(Counter(each["kind"] for each in self.objects))

    @property
    def secrets(self) -> tuple[str, ...]:
        return tuple(each["metadata"]["name"] for each in self.objects if each["kind"] == SECRET_KIND)

    def files(self) -> dict[str, str]:
        """Return the text of each file by its path.

        `kubectl apply -f DIRECTORY` reads the files by name and skips folders. Definitions belong to the whole
        cluster, which may have newer ones, so they are in a folder.
        """
        secrets = KIND_RANKS[SECRET_KIND]
        before = [each for each in self.objects if get_creation_rank(each)[0] < secrets]
        behind = [each for each in self.objects if get_creation_rank(each)[0] > secrets]
        found = {
            **{f"{DEFINITIONS_FOLDER}/{each['metadata']['name']}.yaml": [each] for each in self.definitions},
            "1-namespace.yaml": before,
            "2-secrets.yaml": [each for each in self.objects if each["kind"] == SECRET_KIND],
            "3-objects.yaml": behind,
        }
        return {path: dump_manifests(objects) for path, objects in found.items() if objects}

    @property
    def large(self) -> bool:
        """Whether an object is too large for `kubectl apply` without `--server-side`."""
        return any(len(json.dumps(each)) > APPLY_BYTES_MAX - APPLY_SPARE_BYTES for each in self.objects)


def build_extract_request(
    inventory: Inventory, cluster: str, operation: str, actor: str, *, store: Store | None = None
) -> ProveRequest:
    """Build the request of a sandbox session. BadInput names what the inventory lacks."""
    sandbox = inventory.cluster(cluster).sandbox
    if sandbox and not sandbox.api_server:
        request = build_prove_request(inventory, cluster, operation, actor, store=store)
        if any(each.supplies(API_SERVER) for each in request.images):
            return replace(request, api_server=DEFAULT_API_SERVER)
    if sandbox is None or not sandbox.api_server:
        lacks = "no sandbox" if sandbox is None else f"no API server in {name_sandbox(sandbox.name)}"
        add = "{host: ADDRESS, api_server: /usr/local/bin/kube-apiserver}" if sandbox is None else "{api_server: …}"
        raise BadInput(
            f"{cluster} has {lacks}, which is needed to read objects from a backup",
            next=advise("page", "extract", comment=f"add `sandbox: {add}` to clusters.{cluster} in the inventory"),
        )
    return build_prove_request(inventory, cluster, operation, actor, store=store)


def extract_namespace(found: NamespaceContents, wanted: tuple[ObjectSelector, ...] = ()) -> NamespaceExtract:
    """Select and clean objects: the namespace with everything in it, or only the wanted objects."""
    selectors = {
        each["metadata"]["name"]: bool(each["spec"].get("selector"))
        for each in found.objects
        if each["kind"] == "Service"
    }
    unread = frozenset(each.kind for each in found.unread)
    # The whole namespace was being deleted when the backup was taken. Its objects are still worth extracting.
    going = bool(found.namespace["metadata"].get("deletionTimestamp"))
    kept, left_out = list[KubeObject](), list(found.elsewhere)
    if not wanted:
        left_out += (ObjectRemark(kind, "", reason) for kind, reason in UNREAD_KINDS.items())
    for each in drop_duplicates(found.objects):
        if wanted and not any(one.has(each) for one in wanted):
            continue
        if why := find_skip_reason(drop_deletion_time(each) if going else each, selectors, unread):
            left_out.append(ObjectRemark(each["kind"], each["metadata"]["name"], why))
        else:
            kept.append(each)
    changed = [
        ObjectRemark(each["kind"], each["metadata"]["name"], said)
        for each in kept
        for said in describe_object_changes(each, found.volumes)
    ]
    if going:
        changed.append(
            ObjectRemark("Namespace", found.namespace["metadata"]["name"], f"{DELETED_REASON}; use an earlier backup")
        )
    kinds = {(each["apiVersion"].partition("/")[0], each["kind"]) for each in kept}
    defined = (each for each in found.definitions if (each["spec"]["group"], each["spec"]["names"]["kind"]) in kinds)
    return NamespaceExtract(
        tuple(
            clean_object(each)
            for each in sorted((*([] if wanted else [found.namespace]), *kept), key=get_creation_rank)
        ),
        tuple(clean_object(each) for each in sorted(defined, key=get_creation_rank)),
        tuple(left_out),
        tuple(changed),
        found.unread,
    )


def drop_duplicates(objects: Iterable[KubeObject]) -> Iterable[KubeObject]:
    """Keep the first of several objects with one uid: an API server serves some objects in two groups."""
    found = dict[str, KubeObject]()
    for each in objects:
        found.setdefault(each["metadata"]["uid"], each)
    return found.values()


def drop_deletion_time(each: KubeObject) -> KubeObject:
    metadata = {key: value for key, value in each["metadata"].items() if key != "deletionTimestamp"}
    return {**each, "metadata": metadata}


def get_creation_rank(each: KubeObject) -> tuple[int, str, str]:
    return KIND_RANKS.get(each["kind"], len(KIND_RANKS)), each["kind"], each["metadata"]["name"]
