"""Read objects that belong to no namespace from a served backup."""

from collections.abc import Iterator
from urllib.parse import quote

from activities.drill.sandbox_objects import DEFINITION, DEFINITIONS, OK, add_kind, parse_answer
from activities.drill.sandbox_session import ServedBackup
from quorate.errors import BadInput, CommandFailed
from quorate.kubernetes.kinds import KubeObject, ObjectKind, ObjectSelector
from quorate.kubernetes.namespace_contents import NamespaceContents, ObjectRemark
from quorate.sandbox.api_server import PAGE_OBJECTS
from quorate.undelete.cluster_kinds import list_cluster_kinds, parse_stored_kind, select_cluster_kinds


def read_cluster_objects(
    backup: ServedBackup, words: tuple[str, ...]
) -> tuple[NamespaceContents, tuple[ObjectSelector, ...]]:
    """Read what `words` name. A definition comes with its objects, because they were deleted with it."""
    wanted, objects = list(select_cluster_kinds(words, tuple(discover_kinds(backup)))), list[KubeObject]()
    for selector in wanted:
        found = list(filter(selector.has, list_objects(backup, selector.kind)))
        if selector.name and not found:
            raise BadInput(f"this backup has no {selector.kind.plural}/{selector.name}")
        objects += found
    unread = list[ObjectRemark]()
    for definition in [each for each in objects if each["kind"] == DEFINITION.name]:
        if kind := parse_stored_kind(definition):
            wanted.append(ObjectSelector(kind))
            try:
                objects += list_objects(backup, kind)
            except CommandFailed as error:
                unread.append(ObjectRemark(kind.name, "", str(error)))
    definitions = tuple(add_kind(DEFINITION, each) for each in iterate_items(backup, DEFINITIONS))
    return NamespaceContents(None, tuple(objects), {}, definitions, tuple(unread)), tuple(wanted)


def discover_kinds(backup: ServedBackup) -> Iterator[ObjectKind]:
    groups = parse_answer(backup.get("/apis"))["groups"]
    for path in ("/api/v1", *(f"/apis/{each['preferredVersion']['groupVersion']}" for each in groups)):
        if (answer := backup.get(path)).status == OK:  # another API server serves the other groups
            yield from list_cluster_kinds(parse_answer(answer))


def list_objects(backup: ServedBackup, kind: ObjectKind) -> list[KubeObject]:
    """List the objects of a kind, in all namespaces if it has any."""
    path = f"/{'apis' if kind.group else 'api'}/{kind.api_version}/{kind.plural}"
    return [add_kind(kind, each) for each in iterate_items(backup, path)]


def iterate_items(backup: ServedBackup, path: str) -> Iterator[KubeObject]:
    more = ""
    while True:
        page = parse_answer(backup.get(f"{path}?limit={PAGE_OBJECTS}{more}"))
        yield from page["items"]
        if not (token := page["metadata"].get("continue")):
            return
        more = f"&continue={quote(token)}"
