"""The kinds of objects that belong to no namespace."""

from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from quorate.errors import BadInput
from quorate.kubernetes.kinds import KubeObject, ObjectKind, ObjectSelector, list_object_kinds, parse_custom_kind


def list_cluster_kinds(resources: Mapping[str, Any]) -> tuple[ObjectKind, ...]:
    """List the kinds of one group and version that have no namespace, and that can be listed and created."""
    swapped = [{**each, "namespaced": not each["namespaced"]} for each in resources["resources"]]
    return list_object_kinds({**resources, "resources": swapped})


def parse_stored_kind(definition: KubeObject) -> ObjectKind | None:
    """Return the kind that a definition of either scope stores; None if it serves no version."""
    return parse_custom_kind({**definition, "spec": {**definition["spec"], "scope": "Namespaced"}})


def select_cluster_kinds(words: tuple[str, ...], kinds: tuple[ObjectKind, ...]) -> Iterator[ObjectSelector]:
    """Parse `KIND` and `KIND/NAME`; BadInput suggests similar kinds."""
    for word in words:
        asked, _, name = word.partition("/")
        meant = [kind for kind in kinds if kind.called(asked)]
        if not meant:
            known = sorted({kind.plural for kind in kinds})
            similar = ", ".join(get_close_matches(asked.lower(), known, 3) or known)
            raise BadInput(f"this backup has no {asked!r} outside of namespaces; similar kinds: {similar}")
        yield from (ObjectSelector(kind, name) for kind in meant)
