"""List the objects or the versions of an S3 bucket, and leave out a folder that is not wanted."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class ListingKind:
    """A request that lists, and the fields that have its rows."""

    request: str
    row_fields: tuple[str, ...]


OBJECT_LISTING = ListingKind("list_objects_v2", ("Contents",))
VERSION_LISTING = ListingKind("list_object_versions", ("Versions", "DeleteMarkers"))  # these lack Size
ARCHIVE_CLASSES = frozenset({"GLACIER", "DEEP_ARCHIVE"})  # GLACIER_IR can be read at once


def is_archived(row: Mapping[str, Any]) -> bool:
    """Tell whether a listed object is in an archive, and has no restored copy."""
    return row.get("StorageClass") in ARCHIVE_CLASSES and not row.get("RestoreStatus", {}).get("RestoreExpiryDate")


def list_rows(client: Any, kind: ListingKind, where: Mapping[str, Any], skip: str) -> Iterator[Any]:
    """Yield the rows of all pages. `skip` is a folder directly below the prefix; none of its keys is fetched."""
    by_folder = {"Delimiter": "/"} if skip else {}
    for page in client.get_paginator(kind.request).paginate(**where, **by_folder):
        yield from (row for name in kind.row_fields for row in page.get(name, []))
        for folder in page.get("CommonPrefixes", []):
            if folder["Prefix"] != skip:
                yield from list_rows(client, kind, {**where, "Prefix": folder["Prefix"]}, "")
