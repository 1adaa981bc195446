"""List the objects or the versions of an S3 bucket, and jump over a folder that is not wanted."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class ListingKind:
    """A request that lists, its parameter for the key after which it begins, and the fields that have its rows."""

    request: str
    start_after: str
    row_fields: tuple[str, ...]


OBJECT_LISTING = ListingKind("list_objects_v2", "StartAfter", ("Contents",))
VERSION_LISTING = ListingKind("list_object_versions", "KeyMarker", ("Versions", "DeleteMarkers"))  # these lack Size


def list_rows(client: Any, kind: ListingKind, where: Mapping[str, Any], skip: str) -> Iterator[Any]:
    """Yield the rows of all pages. Of the keys that begin with `skip`, at most one page is fetched."""
    after_skipped = f"{skip}~"  # the highest printable character of ASCII
    for page in client.get_paginator(kind.request).paginate(**where):
        rows = [row for name in kind.row_fields for row in page.get(name, [])]
        yield from (row for row in rows if not (skip and row["Key"].startswith(skip)))
        if skip and page.get("IsTruncated") and skip <= max((row["Key"] for row in rows), default="") < after_skipped:
            rest = list_rows(client, kind, {**where, kind.start_after: after_skipped}, "")
            yield from (row for row in rest if row["Key"] > after_skipped and not row["Key"].startswith(skip))
            return
