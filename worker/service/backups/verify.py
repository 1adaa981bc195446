"""Verify one backup in this process, and mark it as verified or as quarantined."""

from collections.abc import Callable
from typing import Any

from activities.continuous.moment_snapshot import FoldedSnapshot
from activities.streams.checksums import drain_stream
from quorate.advice import advise
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import Corrupt, Refusal
from quorate.remote.command import Ticket
from quorate.text.control_characters import show_on_one_line
from worker.runtime.wiring import Wiring
from worker.service.backups.lookup import find_distrust, list_holding_stores, read_marks
from worker.service.backups.moment_lookup import find_snapshot_at, open_snapshot_at
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome


def verify_snapshot(
    wiring: Wiring, snapshot: str, actor: str, *, store: str, fields: dict[str, Any], warn: Callable[[str], None]
) -> Manifest:
    """Verify a snapshot and its bundle. Corrupt if one is damaged; only a damaged snapshot is quarantined."""
    manifest, _ = find_trusted_snapshot(wiring, snapshot, None, store, fields=fields, warn=warn)
    cluster, ticket = manifest.cluster, Ticket(make_operation_id("verify"), 1, 1, "verify", actor)
    identities = wiring.settings.get_cluster(cluster).backup.identities
    fields.update(operation=ticket.operation, cluster=cluster)
    with record_outcome(wiring, ticket.operation, "sound", fields):
        names, _ = list_holding_stores(wiring, manifest, store)
        audited_store = wiring.open_audited_store(cluster, names[0], ticket)
        marks = read_marks(wiring, manifest, names[0])
        try:
            defect = wiring.verify_activities.verify_backup(audited_store, manifest, marks, identities, ticket)
        except Corrupt as error:
            raise Corrupt(f"{manifest.id} is quarantined: {error}", next=advise("snapshots ls", cluster)) from error
        if defect:
            raise Corrupt(f"{manifest.id} is sound, but its bundle is not: {defect}", next=advise("backup", cluster))
    fields.update(list_sound_fields(manifest))
    return manifest


def verify_moment(
    wiring: Wiring,
    snapshot: str,
    choice: MomentChoice,
    *,
    store: str,
    fields: dict[str, Any],
    warn: Callable[[str], None],
) -> tuple[Manifest, Moment | None]:
    """Fold a moment and check the result. Success gets no mark, because that would be about the backup."""
    backup, moment = find_trusted_snapshot(wiring, snapshot, choice, store, fields=fields, warn=warn)
    with open_snapshot_at(wiring, backup, moment, store) as opened:
        drain_stream(opened.read_chunks())
        if isinstance(opened, FoldedSnapshot):
            opened.check_pages()
        fields.update(list_sound_fields(opened.manifest), cluster=backup.cluster)
        return opened.manifest, moment


def find_trusted_snapshot(
    wiring: Wiring,
    snapshot: str,
    choice: MomentChoice | None,
    store: str,
    *,
    fields: dict[str, Any],
    warn: Callable[[str], None],
    is_recovery: bool = False,
) -> tuple[Manifest, Moment | None]:
    """Find a backup, and the moment if one is chosen. Refusal if its signer is not trusted.

    A recovery only warns if the inventory has no `trust`, because it may run on a new machine.
    """
    manifest, moment = find_snapshot_at(wiring, snapshot, choice, store, warn=warn)
    fields.update(snapshot=manifest.id, ok=False, encrypted=manifest.encryption is not None)
    if untrusted := find_distrust(wiring, manifest):
        if not is_recovery or wiring.settings.get_cluster(manifest.cluster).trust:
            advice = advise("snapshots ls", manifest.cluster)
            if untrusted.signer_key:
                advice = advise("snapshots show", manifest.id, comment="shows how to trust its signer")
            raise Refusal(f"{manifest.id}: {untrusted.reason}", next=advice)
        warn(f"warning: {show_on_one_line(untrusted.describe_with_hint(0))}.")
    return manifest, moment


def list_sound_fields(manifest: Manifest) -> dict[str, Any]:
    """Return the fields of a snapshot that was verified completely."""
    return {"ok": True, "size_bytes": manifest.size_bytes, "sha256": manifest.sha256, "revision": manifest.revision}
