"""The objects that were read from a backup, and remarks on them."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.kubernetes.kinds import KubeObject, ObjectKind


@dataclass(frozen=True, slots=True)
class ObjectRemark:
    """A remark on one object, or on a whole kind."""

    kind: str
    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class NamespaceContents:
    """A namespace as stored in a backup, with all PersistentVolumes by name and all CustomResourceDefinitions."""

    namespace: KubeObject | None  # None if the objects belong to the whole cluster
    objects: tuple[KubeObject, ...]
    volumes: Mapping[str, KubeObject] = field(default_factory=dict)
    definitions: tuple[KubeObject, ...] = ()
    unread: tuple[ObjectRemark, ...] = ()  # kinds that could not be read
    elsewhere: tuple[ObjectRemark, ...] = ()  # API groups that another API server serves
    kinds: tuple[ObjectKind, ...] = ()
