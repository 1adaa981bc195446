"""A snapshot file as the source of a restore.

The command reads the file and makes the plan. After the confirmation it imports the file, and the daemon restores
that backup. Both plans are made from the file's own facts, so they have one digest, which covers its checksum.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorate.backup.catalogue import (
    NO_MEMBER_ID,
    UNKNOWN_CLUSTER_ID,
    Manifest,
    ManifestMember,
    SnapshotSource,
)
from quorate.backup.snapshot_file import SnapshotFile
from quorate.cluster.state import ClusterState
from quorate.database.wal import LogPosition
from quorate.errors import Corrupt
from quorate.inventory.models import Cluster

FILE_FACTS = ("sha256", "db_sha256", "size_bytes", "revision", "source", "members", "auth")


@dataclass(frozen=True, slots=True)
class FileSource:
    file: SnapshotFile
    backup: Manifest | None = None  # the import of the file; None before the confirmation


def require_same_snapshot(file: SnapshotFile, backup: Manifest, seen: ClusterState) -> None:
    """Accept only a sound import with the file's facts. Any other backup has gates that a file would pass by."""
    described = build_file_manifest(file, backup.cluster, seen)
    is_sound = backup.counts and backup.id not in seen.backups.quarantined
    if not is_sound or any(getattr(backup, name) != getattr(described, name) for name in FILE_FACTS):
        raise Corrupt(f"{backup.id} is not the snapshot that was read from {file.location}; nothing was changed")


def omit_import(seen: ClusterState, source: FileSource) -> ClusterState:
    """Return the survey as the command saw it before the import. Why the import is unreadable goes to the file."""
    if not (backup := source.backup):
        return seen
    why = (seen.restore.unreadable_backups or {}).get(backup.id)
    return replace(
        seen,
        listing=replace(seen.backups, manifests=tuple(each for each in seen.manifests if each.id != backup.id)),
        restore=replace(seen.restore, unreadable_backups={str(source.file.location): why} if why else {}),
    )


def build_file_manifest(file: SnapshotFile, cluster: str, seen: ClusterState) -> Manifest:
    """Describe the file like an imported backup, for the gates. Its id is its location, and it has no object."""
    return Manifest.model_construct(
        id=str(file.location),
        key="",
        cluster=cluster,
        cluster_id=find_file_cluster_id(file, seen),
        created_at=datetime.fromtimestamp(0, UTC),
        duration_s=0.0,
        revision=file.revision,
        size_bytes=file.size_bytes,
        sha256=file.sha256,
        db_sha256=file.db_sha256,
        stored_bytes=0,
        stored_sha256="",
        source=SnapshotSource(name="imported", id=NO_MEMBER_ID, version=file.version),
        members=tuple(
            ManifestMember(name=each.name, id=each.id, peer_urls=each.peer_urls, learner=each.learner)
            for each in file.members
        ),
        keys={},
        hash_kv=None,
        operation="",
        actor="",
        outcome="degraded",
        auth=file.auth,
    )


def find_file_cluster_id(file: SnapshotFile, seen: ClusterState) -> str:
    """Return the id of the cluster that has or had a member of the file. Members keep their ids until a restore."""
    own = {each.id for each in file.members}
    ids = {cluster_id for member_id, cluster_id in list_member_ids(seen) if member_id in own and cluster_id}
    return ids.pop() if len(ids) == 1 else UNKNOWN_CLUSTER_ID


def list_member_ids(seen: ClusterState) -> Iterator[tuple[str, str]]:
    """List each known member id with its cluster id: from members, from their logs, and from Quorate's backups."""
    for status in seen.answering.values():
        yield from ((each.id, status.cluster_id) for each in status.members)
    for position in seen.log_positions.values():
        if isinstance(position, LogPosition):
            yield position.member_id, position.cluster_id
    for backup in seen.manifests:
        if not backup.is_imported:
            yield from ((each.id, backup.cluster_id) for each in backup.members)


def describe_foreign_members(snapshot: Manifest, settings: Cluster, seen: ClusterState) -> str:
    """Return evidence that an imported snapshot is from another cluster; "" if a member is this cluster's."""
    if not snapshot.members:
        return "the file lists no member" if snapshot.cluster_id == UNKNOWN_CLUSTER_ID else ""
    listed = [each for status in seen.answering.values() for each in status.members]
    ids = {member_id for member_id, _ in list_member_ids(seen)}
    names = {each.name for each in settings.members} | {each.name for each in listed if each.name}
    urls = {url for each in settings.members for url in each.peer_urls}
    urls |= {url for each in listed for url in each.peer_urls}
    if any(each.id in ids or each.name in names or urls.intersection(each.peer_urls) for each in snapshot.members):
        return ""
    members = sorted(f"{each.name or each.id} at {', '.join(each.peer_urls)}" for each in snapshot.members)
    return (
        f"the file may be from another cluster: its members share no id, name or peer URL with those of "
        f"{snapshot.cluster}. They are {'; '.join(members)}"
    )
