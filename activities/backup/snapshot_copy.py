"""Copy a published snapshot to the other stores of its policy, and verify each copy.

A copy has the same keys, bytes and manifest, so all code that reads a store can read a copy. Marks are not copied,
because each store is verified separately.
"""

from dataclasses import dataclass, replace

from activities.backup.snapshot_read_back import CHUNKS_AHEAD
from activities.backup.snapshot_upload import lock_objects
from activities.backup.tool_copy import copy_restore_tools
from activities.backup.undelivered_backups import note_delivered, note_undelivered
from activities.backup.upload_cleanup import clean_up_uploads
from activities.engine.deadlines import ignore_progress
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from activities.streams.checksums import StreamChecksum, drain_stream, verify_sha256
from activities.streams.pipeline import prefetch_chunks
from quorate.backup.catalogue import MANIFEST_FILE, Manifest, join_key, parse_manifest, read_small_object
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere, Corrupt, QuorateError, Unreachable
from quorate.inventory.backup_policy import Lock
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, UploadRegistry
from quorate.runbooks.backup import BackupResult, BackupStepInput


@dataclass(frozen=True)
class CopyActivities:
    services: Services
    uploads: UploadRegistry

    @define_step("snapshots.copy", has_receipt=False)
    def copy(self, step: StepContext[BackupStepInput]) -> BackupResult:
        """Copy to every store. A refusal is a finding, because the backup and the other copies exist."""
        task = step.task
        assert task.result, "copied before it was published"
        assert task.streamed, "published before it was streamed"
        request = task.request
        source = self.services.stores.at(request.store, step.ticket)
        key = join_key(task.streamed.directory, MANIFEST_FILE)
        try:
            manifest = parse_manifest(read_small_object(source, key), key)
        except Unreachable as error:  # the backup exists, and its records make the daemon copy it
            findings = [f"it was not copied to {name}: {error}" for name in request.copies]
            return add_findings(task.result, tuple(findings))
        copy = BackupCopy(
            self.services, self.uploads, manifest, request.lock, has_tools=bool(request.tool), tick=step.tick
        )
        findings, notes = [], list(task.result.notes)
        for name, settings in request.copies.items():
            try:
                result = copy.copy_to(source, self.services.stores.at(settings, step.ticket), name, settings)
            except QuorateError as error:
                note_undelivered(self.services, request, manifest, name, str(error))
                findings.append(f"it was not copied to {name}: {error}")
                continue
            findings += (*result.other_uploads, *result.findings)
            notes += result.notes
            if result.missing:
                note_undelivered(self.services, request, manifest, name, "; ".join(result.missing))
            else:
                note_delivered(self.services, request, manifest, name)
        return add_findings(replace(task.result, notes=tuple(notes)), tuple(findings))


@dataclass(frozen=True, slots=True)
class CopyResult:
    """A copy that has its snapshot and its manifest. `findings` and `notes` say which other parts it lacks."""

    findings: tuple[str, ...]
    notes: tuple[str, ...]
    other_uploads: tuple[str, ...]  # findings about another machine that writes to the store

    @property
    def missing(self) -> tuple[str, ...]:
        return (*self.findings, *self.notes)


@dataclass(frozen=True, slots=True)
class BackupCopy:
    """Copies one backup with its bundle, its lock and the restore tools. It may be repeated."""

    services: Services
    uploads: UploadRegistry
    manifest: Manifest
    lock: Lock | None
    has_tools: bool
    tick: Heartbeat = ignore_progress

    def copy_to(self, source: ObjectStore, target: ObjectStore, name: str, settings: Store) -> CopyResult:
        """Raise if the target gets no usable backup."""
        manifest, now = self.manifest, self.services.clock.time()
        prefix = f"{manifest.cluster}/{manifest.cluster_id}/"
        other_uploads = clean_up_uploads(target, settings.place, prefix, self.uploads, now)
        with self.uploads.storing(settings.place, manifest.key):
            findings = [f"{why} {name}" for why in copy_snapshot(source, target, manifest, self.tick)]
        if self.lock and settings.can_lock and manifest.created_at.timestamp() + self.lock.keep > now:
            findings += (f"the copy in {name}: {why}" for why in lock_objects(target, self.lock, manifest))
        problem = copy_restore_tools(self.services, source, target, manifest, self.tick) if self.has_tools else ""
        notes = (f"the restore tool was not copied to {name}: {problem}",) if problem else ()
        return CopyResult(tuple(findings), notes, other_uploads)


def copy_snapshot(source: ObjectStore, target: ObjectStore, manifest: Manifest, tick: Heartbeat) -> tuple[str, ...]:
    """Copy the unchanged objects, then the manifest.

    Return why the bundle is missing, which does not stop the copy.
    """
    present = {each.key for each in target.ls(f"{manifest.directory}/")}
    if not present.issuperset((manifest.key, manifest.manifest_key)):  # a manifest follows a verified snapshot
        copy_object(source, target, manifest.key, manifest.stored_sha256, tick)
    lacks = copy_bundle(source, target, manifest, tick)
    try:
        target.put(manifest.manifest_key, (manifest.encode(),), tick)
    except AlreadyThere:
        if read_small_object(target, manifest.manifest_key) != manifest.encode():
            raise
    return lacks


def copy_bundle(source: ObjectStore, target: ObjectStore, manifest: Manifest, tick: Heartbeat) -> tuple[str, ...]:
    try:
        if beside := manifest.bundle:
            copy_object(source, target, beside.key, beside.stored_sha256, tick)
    except QuorateError as error:
        return (f"its bundle was not copied ({error}) to",)
    return ()


def copy_object(source: ObjectStore, target: ObjectStore, key: str, sha256: str, tick: Heartbeat) -> None:
    """Copy the object; if it exists already, verify it instead."""
    try:
        with prefetch_chunks(verify_sha256(source.get(key), sha256, key), CHUNKS_AHEAD, tick) as chunks:
            target.put(key, chunks, tick)
    except AlreadyThere:
        tick("it already exists")
    found = StreamChecksum()
    with prefetch_chunks(target.get(key), CHUNKS_AHEAD, tick) as chunks:
        drain_stream(found.of(chunks))
    if found.sha256 != sha256:
        raise Corrupt(f"the store returned other data than was written to {key}: sha256 {found.sha256[:12]}…")


def add_findings(result: BackupResult, findings: tuple[str, ...]) -> BackupResult:
    outcome = "degraded" if findings and result.outcome == "verified" else result.outcome
    return replace(result, outcome=outcome, findings=(*result.findings, *findings))
