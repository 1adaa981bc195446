"""Record, from the steps of a backup, whether one of the other stores has it."""

from contextlib import suppress
from hashlib import sha256

from activities.engine.services import Services
from quorate.backup.catalogue import Manifest
from quorate.backup.request import FIRST_STORE, BackupRequest
from quorate.backup.store_listing import COPY_STEP_S, UndeliveredBackup
from quorate.common.errors import Failed


def note_undelivered(
    services: Services, request: BackupRequest, manifest: Manifest, store: str, error: str = ""
) -> None:
    """Record that a store lacks the backup. After an error the daemon takes over at once, and otherwise later."""
    if services.undelivered:
        with suppress(Failed):  # a full state disk has its own finding, and the backup is better than none
            services.undelivered.write_record(build_record(services, request, manifest, store, error))


def note_delivered(services: Services, request: BackupRequest, manifest: Manifest, store: str) -> None:
    if services.undelivered:
        services.undelivered.remove_record(build_record(services, request, manifest, store, ""))


def build_record(
    services: Services, request: BackupRequest, manifest: Manifest, store: str, error: str
) -> UndeliveredBackup:
    now = services.clock.time()
    return UndeliveredBackup(
        cluster=request.cluster,
        store=next(iter(services.list_stores(request.cluster)), store) if store == FIRST_STORE else store,
        snapshot=manifest.id,
        directory=manifest.directory,
        manifest_sha256=sha256(manifest.encode()).hexdigest(),
        since=now,
        is_locked=request.lock is not None,
        error=error,
        due_at=now if error else now + COPY_STEP_S / 2,
    )
