"""Detect a backup of an empty or shrunken cluster by comparing it with the previous backup.

Two wiped members that start again form an empty cluster with the same ids. If its backup counted as the newest, a
restore would use it and retention would delete the good ones.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.backup.catalogue import (
    MANIFEST_FILE,
    Manifest,
    find_snapshot_directory,
    parse_manifest,
    read_small_object,
)
from quorate.backup.cluster_listing import list_cluster_objects
from quorate.backup.marks import UNMARKED, MarkState, read_mark_states
from quorate.engine.operation_records import load_lineages
from quorate.errors import Archived, Corrupt
from quorate.ports import ObjectStore

MANIFESTS_READ_MAX = 50  # manifests read in search of one that counts


@dataclass(frozen=True, slots=True)
class BackupBaseline:
    """The newest previous backup that counts; `revision` is 0 if it has another cluster id."""

    snapshot: str
    keys: int
    revision: int = 0
    heartbeats: int | None = None  # among the keys; None if they were not counted


def find_backup_baseline(store: ObjectStore, cluster: str, cluster_id: str) -> BackupBaseline | None:
    """Return the newest backup with this cluster id, else with this cluster name.

    None for the first backup, and for the first one after a restore.
    """
    listed = [each.key for each in list_cluster_objects(store, cluster)]
    marks = read_mark_states(listed)
    keys = [key for key in listed if key.endswith(f"/{MANIFEST_FILE}") and not is_quarantined(marks, key)]
    if same := find_newest_counting(store, (key for key in keys if key.startswith(f"{cluster}/{cluster_id}/"))):
        return BackupBaseline(same.id, get_key_total(same), same.revision, same.heartbeats)
    if cluster_id in {link.after for link in load_lineages(store, cluster)}:
        return None
    other = find_newest_counting(store, keys)
    return BackupBaseline(other.id, get_key_total(other), 0, other.heartbeats) if other else None


def is_quarantined(marks: Mapping[str, MarkState], key: str) -> bool:
    return marks.get(find_snapshot_directory(key), UNMARKED).quarantined is not None


def find_newest_counting(store: ObjectStore, keys: Iterable[str]) -> Manifest | None:
    """Return the newest manifest that counts; directory names begin with their time."""
    for key in sorted(keys, key=lambda each: each.split("/")[-2], reverse=True)[:MANIFESTS_READ_MAX]:
        try:
            found = parse_manifest(read_small_object(store, key), key)
        except (Corrupt, Archived):
            continue
        if found.counts and not found.is_imported and "" in found.keys:
            return found
    return None


def get_key_total(manifest: Manifest) -> int:
    return manifest.keys[""]


def list_shrink_suspicions(
    before: BackupBaseline | None, revision: int, keys: int | None, shrink_percent: int, heartbeats: int | None = None
) -> Iterator[str]:
    """Say why a backup looks too small; `keys` is None if they could not be counted. Heartbeats come and go."""
    if before is None:
        return
    if revision < before.revision:
        yield (
            f"its revision is {revision}, that of {before.snapshot} was {before.revision}: an empty cluster can have "
            "the same ids"
        )
    former_keys, aside = before.keys, ""
    if keys is not None and heartbeats is not None and before.heartbeats:
        keys, former_keys, aside = keys - heartbeats, former_keys - before.heartbeats, " beside heartbeats and events"
    if keys is None or not former_keys:
        return
    fell_percent = 100 - 100 * keys / former_keys
    if fell_percent > shrink_percent or not keys:
        yield (
            f"it holds {keys} keys{aside}, {before.snapshot} held {former_keys}: {fell_percent:.0f} % are gone, "
            f"{shrink_percent} % may be (backup.shrink_percent)"
        )
