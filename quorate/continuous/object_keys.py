"""The Kubernetes object behind a key of the change log."""

import re
from dataclasses import dataclass
from functools import lru_cache

from quorate.kubernetes.kinds import DERIVED_KINDS, REGISTRY_PREFIX, RESOURCE_NAMES, name_resource

# A kind has two parts if the first is an API group, which has a dot, and for services and their endpoints.
OBJECT_KEY = re.compile(r"/registry/((?:[^/.]*\.[^/]*/|services/)?[^/]+)/(?:([^/]+)/)?([^/]+)")
KIND_LENGTH_MAX = 253 + 1 + 63  # a group and a plural
NAMESPACES, DEFINITIONS = "namespaces", "customresourcedefinitions"
STORED_KINDS = {resource: kind for kind, resource in RESOURCE_NAMES.items()}
DERIVED_RESOURCES = frozenset(
    {*DERIVED_KINDS, "endpoints", "volumeattachments", "ciliumendpoints.cilium.io", "ciliumidentities.cilium.io"}
)
HELM_RELEASE_PREFIX = "sh.helm.release.v1."
SHORT_NAMES = {
    "cj": "cronjobs",
    "cm": "configmaps",
    "crd": "customresourcedefinitions",
    "crds": "customresourcedefinitions",
    "deploy": "deployments",
    "ds": "daemonsets",
    "ep": "endpoints",
    "hpa": "horizontalpodautoscalers",
    "ing": "ingresses",
    "limits": "limitranges",
    "netpol": "networkpolicies",
    "no": "nodes",
    "ns": "namespaces",
    "pc": "priorityclasses",
    "pdb": "poddisruptionbudgets",
    "po": "pods",
    "pv": "persistentvolumes",
    "pvc": "persistentvolumeclaims",
    "quota": "resourcequotas",
    "rc": "replicationcontrollers",
    "rs": "replicasets",
    "sa": "serviceaccounts",
    "sc": "storageclasses",
    "sts": "statefulsets",
    "svc": "services",
}


@dataclass(frozen=True, slots=True)
class ObjectKey:
    """An object by the names of kubectl. `resource` is a plural; that of a custom resource ends with its group."""

    resource: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.resource}/{self.name}"

    @property
    def is_namespace(self) -> bool:
        return self.resource == NAMESPACES

    @property
    def is_derived(self) -> bool:
        """True if controllers usually create and delete objects of this kind."""
        return self.resource in DERIVED_RESOURCES

    @property
    def is_custom(self) -> bool:
        return "." in self.resource

    @property
    def is_helm_release(self) -> bool:
        return self.resource in {"secrets", "configmaps"} and self.name.startswith(HELM_RELEASE_PREFIX)

    @property
    def container_keys(self) -> tuple[bytes, ...]:
        """The keys of the namespace and the definition without which the object cannot exist."""
        containers = ((NAMESPACES, self.namespace), (DEFINITIONS, self.resource * self.is_custom))
        return tuple(format_object_key(resource, "", name) for resource, name in containers if name)

    @property
    def scope(self) -> str:
        """The namespace that the object is in, or that it is."""
        return self.name if self.is_namespace else self.namespace

    def is_selected(self, namespace: str, selector: str) -> bool:
        """Tell whether `KIND` or `KIND/NAME` selects the object."""
        kind, _, name = selector.partition("/")
        return namespace in {self.namespace, self.scope} and name in {"", self.name} and self.has_kind(kind)

    def may_be_selected(self, namespace: str, selector: str) -> bool:
        """Like `is_selected`, but a short word may be the short name of a custom kind, which no key shows."""
        kind, _, name = selector.partition("/")
        may_be_short = (
            self.is_custom and kind.isalnum() and not is_built_in_word(kind) and is_abbreviation(kind, self.resource)
        )
        return self.is_selected(namespace, f"{self.resource}/{name}" if may_be_short else selector)

    def has_kind(self, word: str) -> bool:
        """Whether a word names the kind: `deploy`, `Deployment`, `deployments.apps`, `widget.example.com`."""
        kind, _, group = word.lower().partition(".")
        plural, _, own_group = self.resource.partition(".")
        plurals = (SHORT_NAMES.get(kind), kind, f"{kind}s", f"{kind}es", f"{kind.removesuffix('y')}ies")
        return plural in plurals and (not group or group == own_group or (not own_group and is_built_in_group(group)))


def is_built_in_group(group: str) -> bool:
    return "." not in group or group.endswith(".k8s.io")


def is_built_in_word(word: str) -> bool:
    return any(ObjectKey(each, "", "").has_kind(word) for each in (*SHORT_NAMES.values(), "jobs", "roles", "secrets"))


def is_abbreviation(word: str, name: str) -> bool:
    letters = iter(name.partition(".")[0])
    return all(letter in letters for letter in word.lower())


def decode_key(key: bytes) -> str:
    return key.decode(errors="backslashreplace")


def parse_object_key(key: bytes) -> ObjectKey | None:
    """Return the object under a key; None if Kubernetes has not written the key.

    `format_object_key` gives the same key again.
    """
    try:
        match = OBJECT_KEY.fullmatch(key.decode())
    except UnicodeDecodeError:
        return None
    resource = match and len(match[1]) <= KIND_LENGTH_MAX and find_resource(match[1])
    return ObjectKey(resource, match[2] or "", match[3]) if match and resource else None


@lru_cache(maxsize=4096)
def find_resource(kind: str) -> str:
    """Return the resource that Kubernetes stores under this part of a key; "" if it would store it elsewhere."""
    resource = name_resource(kind)
    return resource if format_object_key(resource, "", "") == f"{REGISTRY_PREFIX}{kind}".encode() else ""


def format_object_key(resource: str, namespace: str, name: str) -> bytes:
    """Return the key of an object. `resource` is as in `ObjectKey`."""
    plural, _, group = resource.partition(".")
    kind = STORED_KINDS.get(resource) or (f"{group}/{plural}" if group else plural)
    return "/".join(filter(None, (f"{REGISTRY_PREFIX}{kind}", namespace, name))).encode()


def name_key(key: bytes, namespace: str = "") -> str:
    """Name an object as kubectl does, with its namespace if that is another one. Any other key is its own name."""
    found = parse_object_key(key)
    if found is None:
        return decode_key(key)
    return str(found) if found.namespace in {"", namespace} else f"{found} in {found.namespace}"
