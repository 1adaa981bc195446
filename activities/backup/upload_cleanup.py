"""Find uploads that failed attempts have left in a store, and distinguish them from running ones.

This only tidies up, so no error of it fails a backup. A lifecycle rule of the bucket can remove the uploads too.

An upload is dead if its own machine has left it, or if it has not moved for an hour. Each machine notes the snapshots
that it uploads, so two daemons do not remove each other's running uploads. Nobody notes the small objects, such as a
manifest. So their owner is unknown: they stay for the hour, and are no sign of another machine.
"""

from contextlib import suppress

from quorate.backup.catalogue import ENCRYPTED_SNAPSHOT_FILE, SNAPSHOT_FILE
from quorate.common.errors import QuorateError
from quorate.common.incomplete_uploads import UPLOAD_IDLE_S_MAX, IncompleteUpload, UploadOwner, find_upload_owner
from quorate.ports import ObjectStore, UploadRegistry


def list_open_uploads(store: ObjectStore, prefix: str) -> tuple[IncompleteUpload, ...]:
    """List open uploads; empty if the store does not list them."""
    try:
        return store.list_unfinished_uploads(prefix)
    except QuorateError:
        return ()


def abandon_upload(store: ObjectStore, each: IncompleteUpload) -> None:
    """Abort the upload, if the store allows it."""
    with suppress(QuorateError):
        store.abandon(each)


def clean_up_uploads(
    store: ObjectStore, place: str, prefix: str, uploads: UploadRegistry, now: float
) -> tuple[str, ...]:
    """Abort dead uploads. Findings name the snapshots that another machine is storing."""
    left, live = uploads.left(place), uploads.live(place)
    # Uploads of the former active daemon end within an hour.
    taken_over_lately = bool(uploads.active_since) and now - uploads.active_since < UPLOAD_IDLE_S_MAX
    findings = list[str]()
    for each in list_open_uploads(store, prefix):
        is_snapshot = each.key.endswith((SNAPSHOT_FILE, ENCRYPTED_SNAPSHOT_FILE))
        match find_upload_owner(each, left, live, now):
            case UploadOwner.DEAD:
                abandon_upload(store, each)
            case UploadOwner.ANOTHERS if is_snapshot and not taken_over_lately:
                findings.append(
                    f"another machine is uploading {each.key}, with the last part "
                    f"{max(0.0, now - each.moved):.0f} s ago: run only one daemon for a cluster, since each one "
                    "applies its own retention"
                )
    for key in left:
        if key.startswith(prefix):
            uploads.forget(place, key)
    return tuple(findings)
