"""Copy the backups that the daemon has recorded as undelivered, from whichever store has them."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256

from activities.backup.snapshot_copy import BackupCopy
from activities.engine.services import Services
from activities.engine.store_group import ask_stores
from activities.engine.undelivered_files import UndeliveredFiles
from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.backup.manifest_signature import find_manifest_problem
from quorate.backup.merged_index import merge_indexes
from quorate.backup.signers import TrustedSigners
from quorate.backup.undelivered import UndeliveredBackup
from quorate.errors import Failed, QuorateError, Unreachable
from quorate.inventory.backup_policy import Lock
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.ports import UploadRegistry

RETRY_S = 30.0  # after a store has not answered
REFUSED_RETRY_S = 120.0  # after a try that may have moved the whole backup
HELD_RETRY_S = 900.0
FORGET_S = 30 * 86400.0  # the record of a store or cluster that has left the inventory


@dataclass(frozen=True, slots=True)
class StoreIndexes:
    """The backups of one cluster in each of its stores, by name."""

    stores: Mapping[str, Store]
    indexes: Mapping[str, BackupIndex]
    errors: Mapping[str, QuorateError]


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
        elif not holders:
            self._close_record(record, "no store has the backup any more")
        else:
            manifest = next(iter(holders.values()))
            signers = self.services.find_signers(record.cluster)
            if reason := find_hold_reason(record, holders, found.indexes, signers):
                self._postpone(record, HELD_RETRY_S, held_reason=reason)
            elif manifest.key not in self.uploads.live(found.stores[record.store].place):
                source = min(
                    holders,
                    key=lambda name: (bool(found.indexes[name].standing(manifest).quarantined), name == record.store),
                )
                self._copy_backup(record, manifest, found.stores[source], found.stores[record.store], lock)

    def _copy_backup(
        self, record: UndeliveredBackup, manifest: Manifest, source: Store, target: Store, lock: Lock | None
    ) -> None:
        stores = self.services.stores.stores
        copy = BackupCopy(self.services, self.uploads, manifest, lock if record.is_locked else None, has_tools=True)
        try:
            result = copy.copy_to(stores.at(source), stores.at(target), record.store, target)
        except QuorateError as error:
            is_silent = isinstance(error, Unreachable) and error.late
            self._postpone(record, RETRY_S if is_silent else REFUSED_RETRY_S, error=str(error))
            return
        if result.missing:
            self._postpone(record, REFUSED_RETRY_S, error="; ".join(result.missing))
        else:
            self._close_record(record, "it was delivered")

    def _postpone(self, record: UndeliveredBackup, wait_s: float, *, error: str = "", held_reason: str = "") -> None:
        held_reason = held_reason or (record.held_reason if error else "")
        due_at = self.services.clock.time() + wait_s
        self.files.write_record(replace(record, error=error or record.error, held_reason=held_reason, due_at=due_at))

    def _close_record(self, record: UndeliveredBackup, reason: str) -> None:
        self.files.remove_record(record)
        self.report(record, reason)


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
    return quarantine or find_manifest_problem(manifest, signers)
