"""The JSON of `quorate snapshots`. The services fill in the fields of `verify`, `pull`, `protect` and `extract`."""

from typing import TYPE_CHECKING, Any

from worker.service.json.fields.backups import SNAPSHOTS_EXTRACT, SNAPSHOTS_PROTECT

if TYPE_CHECKING:
    from quorate.backup.catalogue import Manifest
    from quorate.backup.marks import MarkState
    from worker.service.backups.listing import BackupList
    from worker.service.backups.prune import PrunePreview

VERIFY_FIELDS = ("snapshot", "ok", "size_bytes", "sha256", "revision", "encrypted", "file")  # also of `pull`
PROTECT_FIELDS = SNAPSHOTS_PROTECT.names
EXTRACT_FIELDS = SNAPSHOTS_EXTRACT.names


def backup_list_json(backup_list: BackupList) -> dict[str, Any]:
    reasons, lacking_stores = backup_list.discount_reasons, backup_list.lacking_stores
    return {
        "snapshots": [
            {
                **snapshot_json(manifest),
                **marks_json(marks),
                "doubted": reasons.get(manifest.id),
                "missing_in": lacking_stores.get(manifest.id, []),
            }
            for manifest, marks in backup_list.backups
        ],
        "damaged": backup_list.damaged_objects,
        "archived": backup_list.archived_objects,
        "compared_at": {name: each.compared_at.isoformat() for name, each in backup_list.clusters.items()},
        "undelivered": [
            {
                "cluster": name,
                "store": gap.store,
                "snapshots": list(gap.snapshots),
                "log_after_revision": gap.log_revision,
                "error": gap.error,
            }
            for name, each in backup_list.clusters.items()
            for gap in each.gaps
        ],
        "unread_stores": {
            store: reason for each in backup_list.clusters.values() for store, reason in each.unread_stores.items()
        },
    }


def snapshot_json(manifest: Manifest) -> dict[str, Any]:
    return {
        "snapshot": manifest.id,
        "created_at": manifest.created_at.isoformat(),
        "revision": manifest.revision,
        "size_bytes": manifest.size_bytes,
        "stored_bytes": manifest.stored_bytes,
        "sha256": manifest.sha256,
        "cluster_id": manifest.cluster_id,
        "etcd_version": manifest.source.version,
        "outcome": manifest.outcome,
    }


def marks_json(marks: MarkState) -> dict[str, Any]:
    return {
        "verified_at": marks.verified.isoformat() if marks.verified else None,
        "restored_at": marks.restored.isoformat() if marks.restored else None,
        "quarantined_at": marks.quarantined.isoformat() if marks.quarantined else None,
        "bundle_damaged": marks.bundle_damaged,
        "protected": marks.protected,
    }


def prune_preview_json(preview: PrunePreview) -> dict[str, Any]:
    return {
        "backups": [
            {
                "snapshot": each.manifest.id,
                "created_at": each.manifest.created_at.isoformat(),
                "stored_bytes": each.manifest.stored_bytes,
                "remove": not each.stays,
                "reasons": list(each.stays),
            }
            for each in preview.decisions
        ],
        "found": [
            {
                "directory": each.directory,
                "size_bytes": each.size_bytes,
                "remove": not each.stays,
                "reason": each.stays,
            }
            for each in preview.strays
        ],
    }
