"""Read the objects of an undelete through the API server in the sandbox, from all namespaces that it reaches."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from activities.drill.sandbox_objects import (
    DEFINITION,
    NAMESPACES,
    OK,
    NamespaceObjects,
    iterate_items,
    parse_answer,
    read_objects,
)
from activities.drill.sandbox_session import ServedBackup
from quorate.continuous.object_keys import ObjectKey
from quorate.engine.undeletion import FormerState
from quorate.errors import CommandFailed
from quorate.kubernetes.kinds import KubeObject, ObjectKind, ObjectSelector
from quorate.kubernetes.namespace_contents import ObjectRemark
from quorate.kubernetes.recreation import Recreation
from quorate.undelete.cluster_kinds import list_cluster_kinds, parse_stored_kind, select_cluster_kinds
from quorate.undelete.selection import build_recreation, list_deleted_objects, select_objects


@dataclass
class ServedObjects:
    """The objects that are read so far."""

    backup: ServedBackup
    objects: dict[ObjectKey, KubeObject] = field(default_factory=dict)
    volumes: dict[str, KubeObject] = field(default_factory=dict)
    unread: dict[str, ObjectRemark] = field(default_factory=dict)  # by resource
    elsewhere: tuple[ObjectRemark, ...] = ()

    def add_kind(self, kind: ObjectKind) -> None:
        try:
            objects, remarks = read_objects(self.backup, kind, format_list_path(kind))
            self._add_objects(kind, objects)
            self.unread |= {self.name_resource(kind): each for each in remarks}
        except CommandFailed as error:
            self.unread[self.name_resource(kind)] = ObjectRemark(kind.name, "", str(error))

    def add_namespace(self, name: str) -> None:
        contents, _ = NamespaceObjects(self.backup).read(name, ())
        assert contents.namespace
        self.objects[ObjectKey("namespaces", "", name)] = contents.namespace
        self.volumes |= contents.volumes
        self.elsewhere = contents.elsewhere
        for kind in contents.kinds:
            self._add_objects(kind, list(filter(ObjectSelector(kind).has, contents.objects)))
            self.unread |= {self.name_resource(kind): each for each in contents.unread if each.kind == kind.name}

    def name_resource(self, kind: ObjectKind) -> str:
        custom = f"{kind.plural}.{kind.group}"
        return custom if ObjectKey(DEFINITION.plural, "", custom) in self.objects else kind.plural

    def _add_objects(self, kind: ObjectKind, objects: Iterable[KubeObject]) -> None:
        for each in objects:
            metadata = each["metadata"]
            self.objects[ObjectKey(self.name_resource(kind), metadata.get("namespace", ""), metadata["name"])] = each


def read_served_objects(backup: ServedBackup, namespace: str, state: FormerState) -> Recreation:
    """Read what the undelete is about, with all that it owned. BadInput if the backup lacks what is named."""
    served, deleted = ServedObjects(backup), list_deleted_objects(state)
    served.add_kind(DEFINITION)
    reached = {key.scope for key in deleted}
    if not namespace or "" in reached:
        reached |= add_cluster_objects(served, () if namespace else state.selectors, deleted)
    for name in sorted(filter(None, reached | {namespace})):
        if name == namespace or backup.get(f"{NAMESPACES}/{name}").status == OK:
            served.add_namespace(name)
    selection = select_objects(served.objects, namespace, state)
    unread = tuple(each for resource, each in served.unread.items() if selection.may_reach(resource))
    recreation = build_recreation(served.objects, selection, served.volumes, unread=unread, is_exact=False)
    return replace(
        recreation, left_out=(*recreation.left_out, *(served.elsewhere if selection.has_namespace else ()))
    )


def add_cluster_objects(served: ServedObjects, selectors: tuple[str, ...], deleted: set[ObjectKey]) -> set[str]:
    """Read the wanted kinds that have no namespace. Return the namespaces in which their objects may own others."""
    kinds, resources = tuple(discover_kinds(served.backup)), {key.resource for key in deleted if not key.scope}
    named_kinds = tuple(select_cluster_kinds(selectors, kinds))
    for kind in {each.kind for each in named_kinds} | {
        each for each in kinds if served.name_resource(each) in resources
    }:
        served.add_kind(kind)
    wanted = {
        key for key, each in served.objects.items() if key in deleted or any(one.has(each) for one in named_kinds)
    }
    defined = {key.name: served.objects[key] for key in wanted if key.resource == DEFINITION.plural}
    for kind in filter(None, map(parse_stored_kind, defined.values())):
        served.add_kind(kind)
    wanted |= {key for key in served.objects if key.resource in defined}
    if not deleted and any(key.is_custom and not key.namespace for key in wanted):
        return {each["metadata"]["name"] for each in iterate_items(served.backup, NAMESPACES)}
    return {key.scope for key in wanted}


def discover_kinds(backup: ServedBackup) -> Iterator[ObjectKind]:
    groups = parse_answer(backup.get("/apis"))["groups"]
    for path in ("/api/v1", *(f"/apis/{each['preferredVersion']['groupVersion']}" for each in groups)):
        if (answer := backup.get(path)).status == OK:  # another API server serves the other groups
            yield from list_cluster_kinds(parse_answer(answer))


def format_list_path(kind: ObjectKind) -> str:
    """Return the path of all objects of a kind, in all namespaces if it has any."""
    return f"/{'apis' if kind.group else 'api'}/{kind.api_version}/{kind.plural}"
