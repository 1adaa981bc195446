"""Backups as text: the list, and the results of `verify`, `pull` and `prune`."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from quorate.common.advice import Advice, advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import format_seconds, format_size
from worker.cli.views.terminal import ViewStyle, format_table, join_lines
lazy from quorate.backup.catalogue import Manifest, format_cluster_id
lazy from quorate.backup.marks import MarkState
lazy from quorate.continuous.changes import Moment
lazy from quorate.continuous.log_moments import describe_moment
lazy from quorate.restore.by_hand import RestoreByHand
lazy from worker.service.backup.listing import BackupList, ClusterBackups
lazy from worker.service.backup.retention import PrunePreview

REMOVING_NOTICE = "removing the backup from the sandbox; if this is interrupted, the sandbox does it by itself"
STRAY_REASON = "no snapshot: left by a dead attempt or an interrupted removal; can be removed"


def render_backup_list(backup_list: BackupList) -> str:
    now, untrusted_ids = datetime.now(UTC), backup_list.untrusted_ids
    lacking_stores = backup_list.lacking_stores
    heading = ["SNAPSHOT", "AGE", "REVISION", "SIZE", "STORED", "ETCD", "CLUSTER ID", "OUTCOME", "PROVED"]
    heading += ["MISSING IN"] if lacking_stores else []
    rows = [
        [
            manifest.id,
            "unknown" if manifest.is_time_guessed else format_seconds((now - manifest.created_at).total_seconds()),
            str(manifest.revision),
            format_size(manifest.size_bytes),
            format_size(manifest.stored_bytes),
            manifest.source.version or "unknown",
            format_cluster_id(manifest.cluster_id),
            "UNTRUSTED" if manifest.id in untrusted_ids else manifest.outcome,
            format_proof(manifest, marks, now),
            *([", ".join(lacking_stores.get(manifest.id, ()))] if lacking_stores else []),
        ]
        for manifest, marks in backup_list.backups
    ]
    table = format_table([heading, *rows]) if rows else "there are no snapshots"
    notes = join_lines(format_list_notes(backup_list, now))
    return f"{table}\n{notes}" if notes else table


def format_list_notes(backup_list: BackupList, now: datetime) -> Iterator[str]:
    """Say which backups do not count, how old the list is, and what is wrong with the cache."""
    yield from (f"does not count: {id_}: {reason}" for id_, reason in backup_list.discount_reasons.items())
    if backup_list.untrusted_ids:
        yield "If one of your machines has signed a backup, `quorate snapshots show ID` shows how to trust it."
    for key, reason in backup_list.damaged_objects.items():
        yield f"invalid {'mark' if '/marks/' in key else 'manifest'}: {reason}"
    if archive_errors := list(backup_list.archived_objects.values()):
        yield f"archived by the store, and left out: {len(archive_errors)}, such as {archive_errors[0]}"
    for cluster, backups in backup_list.clusters.items():
        yield from (f"{cluster}: {each}" for each in format_store_notes(backups))
        if backups.older_count:
            yield f"{cluster}: {backups.older_count} older backups not shown; `--all` shows them"
        if backups.is_from_cache:
            age = format_seconds((now - backups.compared_at).total_seconds())
            yield f"{cluster}: compared with the store {age} ago; `--fresh` compares again"
        if backups.cache_error:
            yield f"{cluster}: {backups.cache_error}"


def format_store_notes(backups: ClusterBackups) -> Iterator[str]:
    """Say how the stores of one cluster differ."""
    for store, reason in backups.unread_stores.items():
        yield f"the store {store} cannot be read, and may have other backups: {reason}"
    for gap in backups.gaps:
        yield f"{gap.describe()}; the daemon delivers this later. The last error: {gap.error}"
    for store, count in backups.unshown_counts.items():
        yield f"older backups in {store} that the first store lacks: {count}; `--store {store}` shows them"


def format_proof(manifest: Manifest, marks: MarkState, now: datetime) -> str:
    """Say how the backup was verified last, and when. Every backup was read back before it was published."""
    times = {"restored": marks.restored, "verified": marks.verified, "read back": manifest.created_at}
    if marks.restored == marks.verified:
        del times["verified"]  # a restore includes a verification
    proofs = [f"{kind} {format_seconds((now - time).total_seconds())} ago" for kind, time in times.items() if time]
    return ", ".join((*proofs[: max(1, len(proofs) - 1)], *marks.words))


def render_sound_snapshot(manifest: Manifest, moment: Moment | None = None) -> str:
    size = format_size(manifest.size_bytes)
    if moment:
        return (
            f"The moment is {describe_moment(moment)}.\n"
            f"Its snapshot is made from {manifest.id} and the change log.\n"
            f"It is sound: {size}, sha256 {manifest.sha256}"
        )
    return f"{manifest.id} is sound: {size}, revision {manifest.revision}, sha256 {manifest.sha256}"


def render_pulled_files(
    manifest: Manifest, moment: Moment | None = None, *, snapshot_file: Path | None, bundle_file: Path | None
) -> str:
    lines = []
    if snapshot_file:
        lines += [
            render_sound_snapshot(manifest, moment),
            f"The snapshot is in {snapshot_file}.",
            f"  To inspect it: {Advice('etcdutl snapshot status', (str(snapshot_file), '-w', 'table'))}",
        ]
    if bundle_file:
        lines += [
            f"The bundle of {manifest.id} is in {bundle_file}. It holds private keys in plain text.",
            f"  To list its files: {Advice('tar tvf', (str(bundle_file),))}",
        ]
    return "\n".join(lines)


def render_steps_by_hand(cluster: str, steps: RestoreByHand, style: ViewStyle) -> str:
    """Render the steps. No command is wrapped, so that a person can copy it."""
    lines = (
        f"\nTo restore {cluster} from this file:",
        "1. Stop etcd on EVERY member, and keep it from starting again. Stop its clients too.",
        "2. Copy the file to each member. In a shell beside the file, set DATA_DIR to etcd's data directory.",
        "3. Run the command of that member. It changes no existing data.",
        *(f"   {each}" for each in steps.notes),
        *(f"   on {name}:\n     {command}" for name, command in steps.restore_by_member.items()),
        "4. If that has succeeded on all members, run this on each. It keeps the former data as former-member.",
        f"     {steps.swap}",
        f"5. Start all members with their usual settings. They serve revision {steps.served_revision}.",
        "6. Start the clients. Keys with a lease are back too, so an old lock or leader key may be in force.",
    )
    comment = "after these steps; if the file has far fewer keys than before, add --accept 'restored by hand'"
    return "\n".join((*lines, style.format_next(advise("backup", cluster, comment=comment), 0)))


def render_prune_preview(preview: PrunePreview) -> str:
    rows = [
        [each.manifest.id, format_size(each.manifest.stored_bytes), "; ".join(each.stays) or "can be removed"]
        for each in preview.decisions
    ]
    rows += [[each.directory, format_size(each.size_bytes), each.stays or STRAY_REASON] for each in preview.strays]
    table = format_table([["SNAPSHOT", "STORED", ""], *rows]) if rows else "there are no snapshots"
    return "\n".join([table, *(f"finding: {show_on_one_line(each)}" for each in preview.findings)])
