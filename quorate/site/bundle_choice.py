"""Find the backup that gives new machines their files if the newest one cannot, and say what that loses."""

from collections.abc import Collection, Iterable

from quorate.backup.catalogue import Manifest, age, find_newest_backup


def has_usable_bundle(manifest: Manifest, damaged_ids: Collection[str]) -> bool:
    return manifest.bundle is not None and manifest.id not in damaged_ids


def find_older_backup(
    skipped: Manifest, manifests: Iterable[Manifest], damaged_ids: Collection[str], lineage: Collection[str] = ()
) -> Manifest | None:
    """Return the newest backup before `skipped` that has a usable bundle."""
    older = (each for each in manifests if age(each) < age(skipped) and has_usable_bundle(each, damaged_ids))
    return find_newest_backup(older, lineage)


def describe_skipped_backup(skipped: Manifest, older: Manifest, revision: int) -> str:
    """Describe a restore that takes `older` in place of `skipped`, and that reaches `revision`."""
    reason = f"the bundle of {skipped.id} is missing or damaged, so the restore takes {older.id}"
    if revision >= skipped.revision and older.cluster_id == skipped.cluster_id:
        return f"{reason}; changes to the machines' files between these backups are lost"
    return (
        f"{reason}; it loses the writes after revision {revision}, although {skipped.id} has revision "
        f"{skipped.revision}. `quorate snapshots pull {skipped.id} FILE` still writes that snapshot"
    )
