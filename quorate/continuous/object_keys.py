"""The Kubernetes object behind a key of the change log, and whether a put marks it as terminating."""

import json
import re
from dataclasses import dataclass
from datetime import datetime

from quorate.database.wal import read_protobuf_fields, read_protobuf_message
from quorate.kubernetes.storage_names import name_resource

# A kind has two parts if the first is an API group, which has a dot, and for services and their endpoints.
OBJECT_KEY = re.compile(r"/registry/((?:[^/]*\.[^/]*/|services/)?[^/]+)/(?:([^/]+)/)?([^/]+)")
NAMESPACES = "namespaces"
PROTOBUF_PREFIX, ENCRYPTED_PREFIX = b"k8s\x00", b"k8s:enc:"
RAW_FIELD, METADATA_FIELD, DELETION_TIMESTAMP_FIELD = 2, 1, 9  # of `Unknown`, of any object, and of `ObjectMeta`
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

    @property
    def is_namespace(self) -> bool:
        return self.resource == NAMESPACES

    @property
    def scope(self) -> str:
        """The namespace that the object is in, or that it is."""
        return self.name if self.is_namespace else self.namespace

    def has_kind(self, word: str) -> bool:
        """Whether a word names the kind: `deploy`, `Deployment`, `deployments.apps`, `widget.example.com`."""
        kind, _, group = word.lower().partition(".")
        plural, _, own_group = self.resource.partition(".")
        plurals = (SHORT_NAMES.get(kind), kind, f"{kind}s", f"{kind}es", f"{kind.removesuffix('y')}ies")
        return plural in plurals and (not group or not own_group or group == own_group)


def decode_key(key: bytes) -> str:
    return key.decode(errors="backslashreplace")


def parse_object_key(key: bytes) -> ObjectKey | None:
    """Return the object under a key; None if Kubernetes has not written the key."""
    match = OBJECT_KEY.fullmatch(decode_key(key))
    return ObjectKey(name_resource(match[1]), match[2] or "", match[3]) if match else None


def is_encrypted(value: bytes) -> bool:
    """Whether the API server has encrypted an object, so that its fields are unknown."""
    return value.startswith(ENCRYPTED_PREFIX)


def read_deletion_time(value: bytes) -> float | None:
    """Return `metadata.deletionTimestamp` of a stored object; None if it has none, or if it cannot be read."""
    if value.startswith(PROTOBUF_PREFIX):
        metadata = read_protobuf_message(read_protobuf_message(value[4:], RAW_FIELD), METADATA_FIELD)
        timestamp = dict(read_protobuf_fields(read_protobuf_message(metadata, DELETION_TIMESTAMP_FIELD)))
        return seconds if isinstance(seconds := timestamp.get(1), int) else None
    if b'"deletionTimestamp"' not in value:
        return None
    try:
        return datetime.fromisoformat(json.loads(value)["metadata"]["deletionTimestamp"]).timestamp()
    except (ValueError, KeyError, TypeError, RecursionError):
        return None
