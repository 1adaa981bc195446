"""The kinds of objects in a namespace: as an API server lists them, and as people name them."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any

from quorate.common.errors import BadInput

type KubeObject = dict[str, Any]  # a Kubernetes object in its JSON form

REQUIRED_VERBS = frozenset({"list", "create"})  # kinds without them are not read, since they cannot be created again


@dataclass(frozen=True, slots=True)
class ObjectKind:
    """One kind in the version in which it is read; `words` are its other names in kubectl."""

    group: str
    version: str
    plural: str
    name: str
    words: tuple[str, ...] = ()
    definition: str = ""  # name of its CustomResourceDefinition, if it has one

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str) -> str:
        root = "apis" if self.group else "api"
        return f"/{root}/{self.api_version}/namespaces/{namespace}/{self.plural}"

    def called(self, word: str) -> bool:
        """Whether a word names this kind: `deploy`, `deployments`, `Deployment`, `deployments.apps`."""
        names = {self.plural, self.name.lower(), *self.words}
        return word.lower() in names | {f"{each}.{self.group}" for each in names if self.group}


@dataclass(frozen=True, slots=True)
class ObjectSelector:
    """A requested kind, or one object of it."""

    kind: ObjectKind
    name: str = ""

    def has(self, each: KubeObject) -> bool:
        same_kind = (each["apiVersion"], each["kind"]) == (self.kind.api_version, self.kind.name)
        return same_kind and self.name in {"", each["metadata"]["name"]}


def list_object_kinds(resources: Mapping[str, Any]) -> tuple[ObjectKind, ...]:
    """List the kinds of one group and version that can be listed and created in a namespace."""
    group, _, version = resources["groupVersion"].rpartition("/")
    return tuple(
        ObjectKind(
            group,
            version,
            each["name"],
            each["kind"],
            tuple(filter(None, (each.get("singularName"), *(each.get("shortNames") or ())))),
        )
        for each in resources["resources"]
        if each["namespaced"] and "/" not in each["name"] and set(each["verbs"]) >= REQUIRED_VERBS
    )


def parse_custom_kind(definition: KubeObject) -> ObjectKind | None:
    """Parse a CustomResourceDefinition.

    The version is the one in which objects are stored: reading another one would call a conversion webhook. Return
    None if the objects have no namespace or no version is served.
    """
    spec, names = definition["spec"], definition["spec"]["names"]
    served = [each for each in spec["versions"] if each["served"]]
    if spec["scope"] != "Namespaced" or not served:
        return None
    version = max(served, key=lambda each: bool(each["storage"]))["name"]
    words = tuple(filter(None, (names.get("singular"), *(names.get("shortNames") or ()))))
    return ObjectKind(spec["group"], version, names["plural"], names["kind"], words, definition["metadata"]["name"])


def parse_object_selectors(words: Iterable[str], kinds: Iterable[ObjectKind]) -> tuple[ObjectSelector, ...]:
    """Parse `KIND` and `KIND/NAME`; BadInput suggests similar kinds."""
    there, found = tuple(kinds), list[ObjectSelector]()
    for word in words:
        asked, _, name = word.partition("/")
        meant = [kind for kind in there if kind.called(asked)]
        if not meant:
            known = sorted({kind.plural for kind in there})
            similar = ", ".join(get_close_matches(asked.lower(), known, 3)) or ", ".join(known)
            raise BadInput(f"this backup has no {asked!r} in a namespace; similar kinds: {similar}")
        found += (ObjectSelector(kind, name) for kind in meant)
    return tuple(found)


def get_group_kind(each: KubeObject) -> tuple[str, str]:
    """Return the API group and the kind of an object or an owner reference. Several groups have a kind `Job`."""
    return each.get("apiVersion", "").rpartition("/")[0], each["kind"]


def get_controller(each: KubeObject) -> dict[str, Any]:
    """Return the reference to the owner that manages the object; empty if it has none."""
    return next((owner for owner in each["metadata"].get("ownerReferences") or () if owner.get("controller")), {})


def get_annotations(each: KubeObject) -> dict[str, str]:
    return each["metadata"].get("annotations") or {}


def get_labels(kube_object: KubeObject) -> dict[str, str]:
    return kube_object["metadata"].get("labels") or {}


# Kubernetes' names for what it stores in etcd, and the order in which people want to read about them.
# A `kind` here is the part of a key after `/registry/`: `deployments`, `minions`, or `GROUP/RESOURCE`.

REGISTRY_PREFIX = "/registry/"
KUBEADM_CONFIG_KEY = "/registry/configmaps/kube-system/kubeadm-config"

RESOURCE_NAMES = {
    "minions": "nodes",
    "controllers": "replicationcontrollers",
    "ingress": "ingresses",
    "services": "services and endpoints",
    "services/specs": "services",
    "services/endpoints": "endpoints",
    "ranges": "IP and port allocations",
    "masterleases": "API server leases",
    "peerserverleases": "API server peer leases",
    "apiextensions.k8s.io/customresourcedefinitions": "customresourcedefinitions",
    "apiregistration.k8s.io/apiservices": "apiservices",
}
# What people create and miss: workloads, then their configuration and data.
FIRST_KINDS = (
    "namespaces",
    "deployments",
    "statefulsets",
    "daemonsets",
    "cronjobs",
    "jobs",
    "configmaps",
    "secrets",
    "persistentvolumeclaims",
    "persistentvolumes",
    "services",
    "ingress",
    "minions",
)
# What controllers usually derive from the kinds above.
DERIVED_KINDS = ("pods", "replicasets", "controllerrevisions", "endpointslices", "ipaddresses")
# What Kubernetes rewrites all the time by itself.
ROUTINE_KINDS = ("events", "leases", "masterleases", "peerserverleases", "ranges")
OTHER_KINDS = ""
READING_ORDER = (*FIRST_KINDS, OTHER_KINDS, *DERIVED_KINDS, *ROUTINE_KINDS)


def name_resource(kind: str) -> str:
    """Return the name that kubectl uses: `nodes` for `minions`, `RESOURCE.GROUP` for `GROUP/RESOURCE`."""
    group, _, resource = kind.partition("/")
    return RESOURCE_NAMES.get(kind) or (f"{resource}.{group}" if resource and "." in group else kind)


def name_object(kind: str, key: str) -> str:
    """Return `NAMESPACE/NAME` or `NAME` of the object under this key."""
    name = key.removeprefix(f"{REGISTRY_PREFIX}{kind}/")
    if kind == "services" and name.startswith("endpoints/"):
        return f"{name.removeprefix('endpoints/')} (endpoints)"
    return name.removeprefix("specs/") if kind == "services" else name


def rank_kind(kind: str) -> int:
    """Return the position of a kind in a list for people. Unknown kinds follow workloads and configuration."""
    first_part = kind.partition("/")[0]
    return READING_ORDER.index(first_part if first_part in READING_ORDER else OTHER_KINDS)
