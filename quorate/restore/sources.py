"""The sources of a restore beside a backup and a member: a file and kept data, and when a source is refused."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorate.backup.catalogue import (
    LATEST,
    NO_MEMBER_ID,
    UNKNOWN_CLUSTER_ID,
    Manifest,
    ManifestMember,
    SnapshotSource,
    find_newest_backup,
)
from quorate.backup.signatures import format_trust_advice
from quorate.backup.signers import describe_unlisted_signer
from quorate.backup.snapshot_file import SnapshotFile
from quorate.cluster.data_source import REPLAY, MemberHoldings, MemberSource
from quorate.cluster.history import find_furthest_data, find_newcomers, read_disk_data
from quorate.cluster.revision_loss import count_revisions_since
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.etcd.data_loss import WriteLoss
from quorate.etcd.database.wal import LogPosition
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import is_inside
from quorate.node.facts.probe import NodeState
from quorate.node.leftovers import list_live_paths, parse_leftover_name
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.node.programs.temporary_etcd import build_temporary_etcd

# A snapshot file as the source of a restore.
# The command reads the file and makes the plan. After the confirmation it imports the file, and the daemon restores
# that backup. Both plans are made from the file's own facts, so they have one digest, which covers its checksum.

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


# Restore data that an earlier restore has kept: the way back after clients were admitted.
# Clients may have seen newer revisions since, so the data is not put back by renames. etcd replays a copy of it like
# that of any stopped member, and it is restored under new ids with a revision above everything that was served.


@dataclass(frozen=True, slots=True)
class KeptData:
    """Kept data on one node: its `member` directory, and its log, which may have its own directory."""

    member: str
    wal: str
    size_bytes: int

    @property
    def apart(self) -> str:
        """The log's directory if it is not inside `member`, else ""."""
        return "" if self.wal == f"{self.member}/wal" else self.wal


def find_kept_data(settings: Cluster, node: NodeState, operation: str) -> KeptData | None:
    """Return what the operation has kept on a node, if anything."""
    live = node.get_directory_state(settings.etcd.data_dir).real
    for path, size_bytes in node.kept.items():
        for each in list_live_paths(live):
            if parse_leftover_name(path, each) == ("before", operation):
                member = path if each.endswith("/member") else f"{path}/member"
                return KeptData(member, find_kept_wal(settings, node, each, path) or f"{member}/wal", size_bytes)
    return None


def find_kept_wal(settings: Cluster, node: NodeState, live: str, kept: str) -> str:
    """Return where the log of `live` was kept; "" if it is in the default place. `kept` is the new name of `live`."""
    wal = node.get_directory_state(settings.etcd.wal_dir).real if settings.etcd.wal_dir else ""
    if is_inside(wal, live):
        return kept + wal.removeprefix(live)
    return f"{wal}{kept.removeprefix(live)}" if wal else ""


def choose_kept_data(
    operation: str, name: str, cluster: str, settings: Cluster, seen: ClusterState
) -> tuple[MemberSource, MemberHoldings]:
    """Choose the kept data of the named member, or else that with the furthest log; BadInput if there is none."""
    there = {
        each: found for each, node in seen.reachable.items() if (found := find_kept_data(settings, node, operation))
    }
    reaches = {
        each: reach
        for each in there
        if isinstance(reach := seen.log_positions.get(each), LogPosition) and reach.cluster_id
    }
    if name and name not in there:
        raise BadInput(
            f"{name} has no data kept by {operation}; {_describe_holders(operation, there)}",
            next=advise("tidy", cluster),
        )
    if not reaches or (name and name not in reaches):
        why = "; ".join(f"{each}: {seen.log_positions[each]}" for each in sorted(there) if each in seen.log_positions)
        reason = (
            f"none of the kept write-ahead logs can be read ({why})" if there else _describe_holders(operation, there)
        )
        raise BadInput(f"no data kept by {operation} can be restored: {reason}", next=advise("tidy", cluster))
    best = name or _choose_furthest(seen, reaches)
    member = next(each for each in settings.members if each.name == best)
    node, found = seen.reachable[best], there[best]
    scratch = replace(build_temporary_etcd(settings, member, node), member=found.member, wal_dir=found.apart)
    version = find_restore_tool(settings.etcd, node).version
    source = MemberSource(best, REPLAY, scratch, operation)
    holdings = MemberHoldings(best, reaches[best].cluster_id, 0, found.size_bytes, version, operation=operation)
    return source, holdings


def _choose_furthest(seen: ClusterState, there: Iterable[str]) -> str:
    """Choose the furthest data of the previous cluster; if none is known to be of it, the furthest of all."""
    kept = {name: data for name, data in sorted(read_disk_data(seen).items()) if name in set(there)}
    young = find_newcomers(seen, kept)
    found = find_furthest_data(seen, [each for name, each in kept.items() if name not in young] or kept.values())
    assert found, "a log with a cluster id was found"
    return found.member


def describe_kept_data_losses(source: MemberSource, seen: ClusterState) -> Iterator[str]:
    """Describe the writes since the earlier restore, which are given up, with their number if it is on record."""
    began = next((each for each in seen.lineages if each.operation == source.operation), None)
    first = began.served_revision if began else 0
    written = count_revisions_since(seen, began.after, first) if began and first else 0
    now = max((etcd.revision for etcd in seen.answering.values()), default=0)
    both = f": it started at {first}, the cluster is now at {now}" if now - first == written else ""
    since = f", at least {written} revisions{both}" if written else ""
    yield WriteLoss(f"since {source.operation} admitted clients{since}").describe()


def _describe_holders(operation: str, there: dict[str, KeptData]) -> str:
    return f"it is on {', '.join(sorted(there))}" if there else f"no node has data of {operation}"


# Refuse to choose the source of a restore while a signer that is not trusted has newer data.
# That data may be a forger's, or the last writes of a machine that is lost. Only a person can tell.

UNTRUSTED_GATE = "manifest-unsigned"


def wants_trusted_newest(request: OperationRequest[RestoreOptions]) -> bool:
    """Tell whether Quorate chooses the source. Who has written `trust` and says `latest` means those keys."""
    options = request.options
    if options.snapshot != LATEST or options.from_member or options.from_kept:
        return False
    if options.moment and options.moment.is_default:
        return True
    return not request.settings.trust and (options.moment is None or options.moment.is_latest)


def require_no_newer_backup(request: OperationRequest[RestoreOptions], seen: ClusterState) -> None:
    trusted = find_newest_backup(seen.counting, seen.related())
    if not (newer := next((each for each in seen.list_passed_over(trusted) if each.manifest.counts), None)):
        return
    moment = ("--at", LATEST) if request.settings.backup.continuous else ()
    confirmed = ("--snapshot", newer.manifest.id, *moment, "--override-gate", UNTRUSTED_GATE, "--reason", "why")
    sentences = (
        f"the newest backup {newer.describe(seen.asked_at)}",
        f"To restore the newest trusted one, add --snapshot {trusted.id}" if trusted else "",
        "Nothing was changed",
        newer.format_trust_advice(seen.backups.trusted_keys),
    )
    advice = advise("restore", request.cluster, *confirmed, comment="only if you know who has made this backup")
    raise Refusal(". ".join(filter(None, sentences)), next=advice)


def explain_newer_segment(cluster: str, seen: ClusterState, key: str, signer: str) -> Refusal:
    trusted = find_newest_backup(seen.counting, seen.related())
    without = f"To restore without it, add --snapshot {trusted.id} --at {LATEST}. " if trusted else ""
    return Refusal(
        f"the newest segment of the change log, {key}, {describe_unlisted_signer(signer)}. {without}Nothing was "
        f"changed. {format_trust_advice(cluster, seen.backups.trusted_keys, signer)}",
        next=advise("page", UNTRUSTED_GATE, comment="says how to trust a signer"),
    )
