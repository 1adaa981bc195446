"""Reads the objects of one namespace through the API server in the sandbox, and stores none of them."""

import json
from collections.abc import Iterator
from concurrent.futures import Executor
from dataclasses import dataclass
from difflib import get_close_matches
from urllib.parse import quote

from activities.attempt import AttemptThreads
from activities.drill.sandbox_session import ServedBackup
from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.errors import BadInput, CommandFailed
from quorate.drill.sandbox.api_server import PAGE_OBJECTS, ApiAnswer, describe_api_answer
from quorate.kubernetes.kinds import (
    KubeObject,
    ObjectKind,
    ObjectSelector,
    list_object_kinds,
    parse_custom_kind,
    parse_object_selectors,
)
from quorate.kubernetes.object_content import get_field
from quorate.kubernetes.skipped_objects import UNREAD_KINDS, NamespaceContents, ObjectRemark
from quorate.kubernetes.stored_objects import is_understood

AT_ONCE = 4  # parallel requests; sshd permits ten on a connection
OK, NOT_FOUND, UNAVAILABLE = 200, 404, 503
NAMESPACES = "/api/v1/namespaces"
VOLUMES = "/api/v1/persistentvolumes"
VOLUME = ObjectKind("", "v1", "persistentvolumes", "PersistentVolume")
DEFINITION = ObjectKind("apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition")
DEFINITIONS = f"/apis/{DEFINITION.api_version}/{DEFINITION.plural}"
# Kinds that are read with a wanted one. Endpoints of a Service without a selector were written by a person. A
# StatefulSet replaces each missing claim with an empty one.
RELATED_KINDS = {
    "Endpoints": ObjectKind("", "v1", "services", "Service"),
    "StatefulSet": ObjectKind("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim"),
}
ELSEWHERE = "another API server serves it, so the sandbox cannot read it; its objects may be in the backup"
NOT_UNDERSTOOD = "its record is in a format that Quorate does not know"
ListedObjects = tuple[tuple[KubeObject, ...], tuple[ObjectRemark, ...]]  # those that were read, and the others


@dataclass(frozen=True, slots=True)
class NamespaceObjects:
    """The objects of one namespace in a served backup."""

    backup: ServedBackup
    older_backup_advice: Advice = NO_ADVICE  # the command that reads the backup before it

    def read(self, namespace: str, words: tuple[str, ...]) -> tuple[NamespaceContents, tuple[ObjectSelector, ...]]:
        """Read the whole namespace, or what `words` name. BadInput: the backup does not have it."""
        home = self._read_namespace(namespace)
        definitions, odd_definitions = read_objects(self.backup, DEFINITION, DEFINITIONS)
        custom = tuple(kind for each in definitions if (kind := parse_custom_kind(each)))
        with AttemptThreads(AT_ONCE, "objects") as pool:
            built_in, elsewhere = self._find_built_in_kinds({kind.group for kind in custom}, pool)
            asked = parse_object_selectors(words, (*built_in, *custom))
            lists = add_related_kinds(asked) or tuple(map(ObjectSelector, (*built_in, *custom)))
            answers = tuple(pool.map(lambda each: self._list_kind(each, namespace), lists))
        objects = tuple(each for items, _ in answers for each in items)
        for each in asked:
            if each.name and not any(map(each.has, objects)):
                raise BadInput(
                    f"this backup has no {each.kind.plural}/{each.name} in {namespace}", next=self.older_backup_advice
                )
        claims = any(each["kind"] == "PersistentVolumeClaim" for each in objects)
        listed_volumes = read_objects(self.backup, VOLUME, VOLUMES)[0] if claims else ()
        volumes = {each["metadata"]["name"]: each for each in listed_volumes}
        unread = (*(() if asked else odd_definitions), *(each for _, remarks in answers for each in remarks))
        return NamespaceContents(
            home, objects, volumes, definitions, unread, () if asked else elsewhere, (*built_in, *custom)
        ), asked

    def _read_namespace(self, name: str) -> KubeObject:
        answer = self.backup.get(f"{NAMESPACES}/{name}")
        if answer.status != NOT_FOUND:
            return parse_answer(answer)
        there = sorted(each["metadata"]["name"] for each in iterate_items(self.backup, NAMESPACES))
        similar = ", ".join(get_close_matches(name, there, 3)) or ", ".join(there)
        raise BadInput(
            f"this backup has no namespace {name!r}; similar ones: {similar}", next=self.older_backup_advice
        )

    def _find_built_in_kinds(
        self, custom: set[str], pool: Executor
    ) -> tuple[tuple[ObjectKind, ...], tuple[ObjectRemark, ...]]:
        """Return each kind in the version that the server prefers, and the groups that another server serves."""
        versions = ["/api/v1"]
        for group in parse_answer(self.backup.get("/apis"))["groups"]:
            if group["name"] not in custom:
                first = group["preferredVersion"]["groupVersion"]
                others = (each["groupVersion"] for each in group["versions"] if each["groupVersion"] != first)
                versions += (f"/apis/{each}" for each in (first, *others))
        kinds, elsewhere = dict[tuple[str, str], ObjectKind](), list[ObjectRemark]()
        for path, answer in zip(versions, pool.map(self.backup.get, versions), strict=True):
            if answer.status == UNAVAILABLE:
                elsewhere.append(ObjectRemark(path.removeprefix("/apis/"), "", ELSEWHERE))
                continue
            for kind in list_object_kinds(parse_answer(answer)):
                if kind.plural not in UNREAD_KINDS:
                    kinds.setdefault((kind.group, kind.plural), kind)
        return tuple(kinds.values()), tuple(elsewhere)

    def _list_kind(self, each: ObjectSelector, namespace: str) -> ListedObjects:
        """Return the objects, or why they cannot be read: no conversion webhook can be reached from the sandbox."""
        kind, only = each.kind, f"&fieldSelector=metadata.name%3D{each.name}" if each.name else ""
        try:
            return read_objects(self.backup, kind, kind.path(namespace), only)
        except CommandFailed as error:
            return (), (ObjectRemark(kind.name, each.name, str(error)),)


def read_objects(backup: ServedBackup, kind: ObjectKind, path: str, only: str = "") -> ListedObjects:
    objects, remarks = list[KubeObject](), list[ObjectRemark]()
    for item in iterate_items(backup, path, only):
        if is_understood(each := add_kind(kind, item)):
            objects.append(each)
        else:
            remarks.append(ObjectRemark(kind.name, str(get_field(each, ("metadata", "name")) or ""), NOT_UNDERSTOOD))
    return tuple(objects), tuple(remarks)


def iterate_items(backup: ServedBackup, path: str, only: str = "") -> Iterator[KubeObject]:
    """Request a list page by page."""
    more = ""
    while True:
        page = parse_answer(backup.get(f"{path}?limit={PAGE_OBJECTS}{only}{more}"))
        yield from page["items"]
        if not (token := page["metadata"].get("continue")):
            return
        more = f"&continue={quote(token)}"


def add_kind(kind: ObjectKind, item: KubeObject) -> KubeObject:
    """Add the kind, which an API server leaves out of the items of a list."""
    return {"apiVersion": kind.api_version, "kind": kind.name, **item}


def add_related_kinds(asked: tuple[ObjectSelector, ...]) -> tuple[ObjectSelector, ...]:
    related = (ObjectSelector(RELATED_KINDS[each.kind.name]) for each in asked if each.kind.name in RELATED_KINDS)
    return tuple(dict.fromkeys((*asked, *related)))


def parse_answer(answer: ApiAnswer) -> KubeObject:
    """Return the JSON of an answer. CommandFailed has the server's own message, and never a part of an object."""
    if answer.status == OK:
        try:
            found: KubeObject = json.loads(answer.body)
        except ValueError, RecursionError:
            raise CommandFailed("its answer is no JSON, or is nested too deeply") from None
        return found
    if not answer.status and answer.body.startswith(b"HTTP/"):
        raise CommandFailed("its answer was incomplete")
    raise CommandFailed(describe_api_answer(answer))
