"""Copy the backups that the daemon has recorded as undelivered, from whichever store has them."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256

from activities.backup.snapshot_copy import BackupCopy
from activities.engine.services import Services
from activities.engine.store_group import ask_stores
from activities.engine.undelivered_files import UndeliveredFiles
from quorate.backup.catalogue import MANIFEST_FILE, BackupIndex, Manifest, join_key, read_small_object
from quorate.backup.manifest_signature import find_signature_problem
from quorate.backup.marks import MarkKind, list_mark_names
from quorate.backup.merged_index import merge_indexes
from quorate.backup.signers import TrustedSigners
from quorate.backup.undelivered import UndeliveredBackup
from quorate.errors import AlreadyThere, Archived, Corrupt, Failed, Missing, QuorateError, Unreachable
from quorate.inventory.backup_policy import Lock
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, UploadRegistry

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
