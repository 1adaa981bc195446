"""Import a snapshot that another program has saved: store it with a manifest.

A database does not say which cluster it comes from, so the manifest names the person who says so.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from activities.backup.snapshot_upload import SnapshotActivities, SnapshotToImport
from activities.cluster.snapshot_files import OpenedFile
from activities.engine.services import StepTracker
from activities.engine.step_context import begin_step
from activities.streams.pipeline import StreamChecksum, check_before_last
from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.backup.encryption_consent import needs_earlier_backups, refuse_first_unencrypted
from quorate.backup.request import BackupRequest
from quorate.backup.snapshot_file import SnapshotFile
from quorate.backup_runbooks.backup import ImportedSnapshot, build_import_input, find_free_second
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt
from quorate.remote.command import Ticket

IMPORT_TITLES = {
    "check": "Check the file",
    "stream": "Stream the snapshot into the store",
    "read-back": "Read the snapshot back and compare it",
    "publish": "Publish the manifest",
}


@dataclass(frozen=True)
class SnapshotImport:
    snapshots: SnapshotActivities

    def store(
        self,
        request: BackupRequest,
        opened: OpenedFile,
        origin: ImportedSnapshot,
        tick: Heartbeat,
        track_step: StepTracker,
    ) -> Manifest:
        """Store the file that was checked. If it has changed since, nothing is stored."""
        services, taken_at = self.snapshots.services, int(origin.taken_at)

        def read_index() -> BackupIndex:
            return services.read_backup_index(
                services.stores.stores.at(request.store), request.store, request.cluster
            )

        if needs_earlier_backups(request):
            refuse_first_unencrypted(request.cluster, read_index().manifests, services.find_signers(request.cluster))
        if not origin.is_time_stated:  # a second import of the file, or another file of that second, needs an id too
            taken_at = find_free_second(read_index(), taken_at)
        source = SnapshotToImport(
            lambda: read_unchanged(opened, origin.file), taken_at, origin.file.revision, origin.is_time_stated
        )
        ticket = Ticket(request.operation, 1, 1, "import", request.actor)
        step = begin_step(services, build_import_input(request, origin), ticket)
        return self.snapshots.imported(replace(step, tick=tick), source, track_step)


def read_unchanged(opened: OpenedFile, file: SnapshotFile) -> Iterator[bytes]:
    checksum = StreamChecksum()

    def check() -> None:
        if checksum.sha256 != file.sha256:
            raise Corrupt(f"{file.location} has changed while it was read; nothing was stored")

    return check_before_last(checksum.of(opened.read_chunks()), check)
