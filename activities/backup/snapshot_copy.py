"""Copy a published snapshot to the other stores of its policy, at once or later, and verify each copy.

A copy has the same keys, bytes and manifest, so all code that reads a store can read a copy. Marks are not copied,
because each store is verified separately.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256

from activities.backup.program_upload import copy_restore_tools
from activities.backup.snapshot_examination import CHUNKS_AHEAD
from activities.backup.snapshot_upload import lock_objects
from activities.backup.undelivered_backups import note_delivered, note_undelivered
from activities.backup.upload_cleanup import clean_up_uploads
from activities.engine.deadlines import ignore_progress
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from activities.engine.store_group import ask_stores
from activities.engine.unsent_objects import UndeliveredFiles
from activities.streams.pipeline import StreamChecksum, drain_stream, prefetch_chunks, verify_sha256
from quorate.backup.catalogue import MANIFEST_FILE, BackupIndex, Manifest, join_key, parse_manifest, read_small_object
from quorate.backup.marks import MarkKind, list_mark_names
from quorate.backup.signatures import find_signature_problem
from quorate.backup.signers import TrustedSigners
from quorate.backup.store_listing import UndeliveredBackup, merge_indexes
from quorate.backup_runbooks.backup import BackupResult, BackupStepInput
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Failed, Missing, QuorateError, Unreachable
from quorate.inventory.backup_policy import Lock
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, UploadRegistry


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


# Copy the backups that the daemon has recorded as undelivered, from whichever store has them.

RETRY_S = 30.0  # after a store has not answered
REFUSED_RETRY_S = 120.0  # after a try that may have moved the whole backup
HELD_RETRY_S = 900.0  # also after a fault of one backup, such as a refused lock, which may last
FORGET_S = 30 * 86400.0  # the record of a store or cluster that has left the inventory


@dataclass(frozen=True, slots=True)
class StoreIndexes:
    """The backups of one cluster in each of its stores, by name."""

    stores: Mapping[str, Store]
    indexes: Mapping[str, BackupIndex]
    errors: Mapping[str, QuorateError]
    refusals: dict[str, str] = field(default_factory=dict)  # by store: it answers, but has just taken no backup


@dataclass(frozen=True)
class LaterDelivery:
    """`services` open each store alone. `report` receives a record that is closed, and the reason."""

    services: Services
    uploads: UploadRegistry
    files: UndeliveredFiles
    report: Callable[[UndeliveredBackup, str], None] = field(default=lambda _record, _reason: None)

    def deliver_backups(self, inventory: Inventory) -> None:
        """Try every record that is due, the newest backup first. A failure is noted in its record."""
        for cluster in self.files.list_clusters():
            now, entry, due = self.services.clock.time(), inventory.clusters.get(cluster), []
            names = entry.backup.stores if entry else ()
            for each in self.files.list_backups(cluster):
                if each.store in names and not 0 < each.due_at - now <= HELD_RETRY_S:
                    due.append(each)
                elif each.store not in names and now - each.since > FORGET_S:
                    self._close_record(each, "the store has left the inventory")
            if entry and due:
                found = self._read_indexes(cluster, {name: inventory.stores[name] for name in names})
                for each in sorted(due, key=lambda each: -each.since):
                    with suppress(Failed):  # a full state disk has its own finding
                        self._try_record(each, found, entry.backup.lock)

    def _read_indexes(self, cluster: str, stores: Mapping[str, Store]) -> StoreIndexes:
        def read_index(settings: Store) -> BackupIndex:
            return self.services.read_backup_index(self.services.stores.stores.at(settings), settings, cluster)

        try:
            return StoreIndexes(stores, *ask_stores(stores, read_index))
        except QuorateError as error:
            return StoreIndexes(stores, {}, dict.fromkeys(stores, error))

    def _try_record(self, record: UndeliveredBackup, found: StoreIndexes, lock: Lock | None) -> None:
        holders = {
            name: manifest
            for name, index in found.indexes.items()
            for manifest in index.manifests
            if manifest.directory == record.directory and not index.standing(manifest).pruned
        }
        if record.store in found.errors:
            self._postpone(record, RETRY_S, error=str(found.errors[record.store]))
        elif not holders and found.errors:
            name, error = next(iter(found.errors.items()))
            self._postpone(record, RETRY_S, error=f"it may be in {name}, which cannot be read: {error}")
        elif not holders and self._is_unlisted(record, found):
            self._postpone(record, RETRY_S)
        elif not holders:
            self._close_record(record, "no store has the backup any more")
        else:
            manifest = next(iter(holders.values()))
            signers = self.services.find_signers(record.cluster)
            if reason := find_hold_reason(record, holders, found.indexes, signers):
                self._postpone(record, HELD_RETRY_S, held_reason=reason)
            elif record.store in found.refusals:
                self._postpone(record, REFUSED_RETRY_S, error=found.refusals[record.store])
            elif manifest.key not in self.uploads.live(found.stores[record.store].place):
                source = min(holders, key=lambda name: rank_source(record, name, found.indexes[name], manifest))
                self._copy_backup(record, manifest, found, source, lock)

    def _is_unlisted(self, record: UndeliveredBackup, found: StoreIndexes) -> bool:
        """Tell whether the backup exists although no listing has it, as when it waits in the state directory."""
        if any(each.directory == record.directory for index in found.indexes.values() for each in index.manifests):
            return False
        for settings in found.stores.values():
            with suppress(QuorateError):
                store = self.services.stores.stores.at(settings)
                manifest = read_small_object(store, join_key(record.directory, MANIFEST_FILE))
                if sha256(manifest).hexdigest() == record.manifest_sha256:
                    return True
        return False

    def _copy_backup(
        self, record: UndeliveredBackup, manifest: Manifest, found: StoreIndexes, source_name: str, lock: Lock | None
    ) -> None:
        stores, settings = self.services.stores.stores, found.stores[record.store]
        copy = BackupCopy(self.services, self.uploads, manifest, lock if record.is_locked else None, has_tools=True)
        try:
            source, target = stores.at(found.stores[source_name]), stores.at(settings)
            result = copy.copy_to(source, target, record.store, settings)
            if found.indexes[source_name].standing(manifest).protected:
                copy_protection(source, target, manifest)
        except (Corrupt, Archived, Missing, AlreadyThere) as error:
            self._postpone(record, HELD_RETRY_S, error=str(error))
            return
        except QuorateError as error:
            found.refusals[record.store] = str(error)  # each further try would download a backup in vain
            is_silent = isinstance(error, Unreachable) and error.late
            self._postpone(record, RETRY_S if is_silent else REFUSED_RETRY_S, error=str(error))
            return
        if result.missing:
            self._postpone(record, HELD_RETRY_S, error="; ".join(result.missing))
        else:
            self._close_record(record, "it was delivered")

    def _postpone(self, record: UndeliveredBackup, wait_s: float, *, error: str = "", held_reason: str = "") -> None:
        held_reason = held_reason or (record.held_reason if error else "")
        due_at = self.services.clock.time() + wait_s
        self.files.write_record(replace(record, error=error or record.error, held_reason=held_reason, due_at=due_at))

    def _close_record(self, record: UndeliveredBackup, reason: str) -> None:
        self.files.remove_record(record)
        self.report(record, reason)


def rank_source(record: UndeliveredBackup, name: str, index: BackupIndex, manifest: Manifest) -> tuple[bool, ...]:
    standing = index.standing(manifest)
    return bool(standing.quarantined), standing.archived, name == record.store


def copy_protection(source: ObjectStore, target: ObjectStore, manifest: Manifest) -> None:
    """Copy the marks that protect a backup. Without them, the next prune of the target may remove it."""
    for mark in list_mark_names(each.key for each in source.ls(f"{manifest.directory}/marks/")):
        if mark.kind in {MarkKind.PROTECTED, MarkKind.UNPROTECTED}:
            with suppress(AlreadyThere):
                target.put(mark.key, (read_small_object(source, mark.key),), lambda _: None)


def find_hold_reason(
    record: UndeliveredBackup,
    holders: Mapping[str, Manifest],
    indexes: Mapping[str, BackupIndex],
    signers: TrustedSigners,
) -> str:
    """Say why a backup must not be copied now; "" if it may."""
    for name, manifest in holders.items():
        if sha256(manifest.encode()).hexdigest() != record.manifest_sha256:
            return f"its manifest in {name} is not the one that was published"
    manifest = next(iter(holders.values()))
    quarantine = merge_indexes([indexes[name] for name in holders]).quarantined.get(manifest.id, "")
    return quarantine or find_signature_problem(manifest, signers.known_keys, signers.verifier)
