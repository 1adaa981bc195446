"""Verify the backups in a store and mark them with the result, and prove the change log between them."""

import hashlib
import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path

from activities.cluster.bundle_reader import bundle_defect
from activities.continuous.change_log import ChangeLog, open_change_log
from activities.continuous.moment_snapshot import prove_log
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from activities.engine.store_wrappers import StoreWrapper
from activities.streams.snapshot_reader import read_snapshot, verify_snapshot
from quorate.backup.catalogue import Manifest, read_small_object
from quorate.backup.marks import (
    Mark,
    MarkKind,
    MarkName,
    MarkState,
    date_after_overruled,
    read_stored_marks,
    write_mark,
)
from quorate.backup_runbooks.verify import (
    Damage,
    DueVerifications,
    LogProofs,
    VerifyRequest,
    VerifyResult,
    VerifyStepInput,
    accept_damage,
    add_damage,
    build_verify_result,
    find_due_verifications,
    get_newest_counting_id,
    is_snapshot_due,
    list_backup_damage,
    select_due_pairs,
)
from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, Failed, QuorateError
from quorate.continuous.changes import Transaction
from quorate.continuous.log_index import LogIndex
from quorate.ports import ObjectStore
from quorate.remote.command import Ticket
from quorate.runbooks.table import get_operation_abilities


@dataclass(frozen=True)
class VerifyActivities:
    """The two functions keep, by cluster, the damage that people have accepted."""

    services: Services
    read_accepted: Callable[[str], dict[str, str] | None] = lambda _cluster: None
    keep_accepted: Callable[[str, dict[str, str]], None] = lambda _cluster, _accepted: None

    @define_step("snapshots.due", has_receipt=False)
    def due(self, step: StepContext[VerifyStepInput]) -> DueVerifications:
        request = step.task.request
        store = self.services.stores.at(request.store, step.ticket)
        index = self.services.read_backup_index(store, request.store, request.cluster)
        doubted = self.services.find_untrusted(index.manifests, request.cluster, request.trust)
        return find_due_verifications(index, request.verify_within_s, doubted, self.services.read_utc_time())

    @define_step("snapshots.verify", has_receipt=False)
    def verify(self, step: StepContext[VerifyStepInput]) -> VerifyResult:
        """Verify all chosen backups, then prove the change log. A snapshot with a recent mark is not fetched."""
        task, request = step.task, step.task.request
        store = self.services.stores.at(request.store, step.ticket)
        index = self.services.read_backup_index(store, request.store, request.cluster)
        manifests = {each.id: each for each in index.manifests}
        sound: list[Manifest] = []
        broken: dict[str, str] = {}
        unread: dict[str, str] = {}
        bundles: dict[str, str] = {}
        for id_ in task.due.snapshots:
            if (manifest := manifests.get(id_)) is None:
                continue  # removed by retention meanwhile
            step.tick(f"verifying {id_}")
            try:
                is_due = is_snapshot_due(index, manifest, request.verify_within_s, self.services.read_utc_time())
                check = self.verify_backup if is_due else self._verify_bundle
                if defect := check(store, manifest, index.standing(manifest), request.identities, step.ticket):
                    bundles[id_] = defect
                else:
                    sound.append(manifest)
            except Corrupt as error:
                broken[id_] = str(error)
            except QuorateError as error:
                unread[id_] = str(error)
        if task.due.snapshots:  # they have new marks
            index = self.services.read_backup_index(store, request.store, request.cluster)
        doubted = self.services.find_untrusted(index.manifests, request.cluster, request.trust)
        good = get_newest_counting_id(index, doubted)
        if good in manifests and index.standing(manifests[good]).archived:
            unread[good] = "the store has moved it to an archive"
        proofs = self._prove_log(step) if request.proves_log else LogProofs()
        damage = (*list_backup_damage(index, broken, bundles, good), *proofs.damage)
        return self._add_damage(build_verify_result(task, sound, broken, unread, good, proofs), damage, request)

    def verify_backup(
        self, store: ObjectStore, manifest: Manifest, marks: MarkState, identities: tuple[str, ...], ticket: Ticket
    ) -> str:
        """Verify a backup, store marks with the result, and return what is wrong with its bundle.

        If the snapshot is damaged twice in a row, mark it as quarantined and raise Corrupt. The mark `verified` comes
        last, so that a backup stays due until all its parts were read.
        """
        if marks.quarantined and (reason := find_failed_proof(store, manifest, marks.quarantined)):
            retry = advise("snapshots verify", manifest.id, "--restore")
            raise Corrupt(f"its restore in the sandbox has failed ({reason}), and only `{retry}` can end that")
        try:
            verify_snapshot(store, self.services.cipher, manifest, identities)
        except Corrupt:
            self._again(store, manifest, identities, ticket)  # the network may have caused the first failure
        defect = self._verify_bundle(store, manifest, marks, identities, ticket)
        self._mark(store, manifest, MarkKind.VERIFIED, ticket)
        return defect

    def _verify_bundle(
        self, store: ObjectStore, manifest: Manifest, marks: MarkState, identities: tuple[str, ...], ticket: Ticket
    ) -> str:
        """Mark a bundle whose state has changed. Damage leads to no quarantine, because the snapshot is sound."""
        if defect := bundle_defect(store, self.services.cipher, manifest, identities):
            if not read_stored_marks(store, manifest.directory).bundle_damaged:  # `marks` counts the listing too
                self._mark(store, manifest, MarkKind.BUNDLE_DAMAGED, ticket, defect)
        elif marks.bundle_damaged:
            self._mark(store, manifest, MarkKind.BUNDLE_SOUND, ticket)
        return defect

    def _again(self, store: ObjectStore, manifest: Manifest, identities: tuple[str, ...], ticket: Ticket) -> None:
        try:
            verify_snapshot(store, self.services.cipher, manifest, identities)
        except Corrupt as error:
            if not read_stored_marks(store, manifest.directory).quarantined:  # a later mark would overrule a copy
                self._mark(store, manifest, MarkKind.QUARANTINED, ticket, str(error))
            raise

    def _prove_log(self, step: StepContext[VerifyStepInput]) -> LogProofs:
        request = step.task.request
        log = open_change_log(self.services, request.store, request.cluster, request.identities, step.ticket)
        include_proved = not request.verify_within_s and step.ticket.attempt == 1
        return LogProver(self.services, log, step.tick).prove_due_parts(include_proved=include_proved)

    def _add_damage(self, result: VerifyResult, damage: tuple[Damage, ...], request: VerifyRequest) -> VerifyResult:
        if accepted := accept_damage(request, damage):
            self.keep_accepted(request.cluster, accepted | (self.read_accepted(request.cluster) or {}))
        stores = self.services.list_stores(request.cluster)
        store = next((("--store", name) for name, each in stores.items() if each == request.store), ())
        accept = advise("snapshots verify", request.cluster, *store * (len(stores) > 1), "--accept", "why")
        return add_damage(result, damage, self.read_accepted(request.cluster) or {}, request.store, accept)

    def _mark(self, store: ObjectStore, manifest: Manifest, kind: MarkKind, ticket: Ticket, reason: str = "") -> None:
        mark = Mark(manifest.directory, kind, self.services.read_utc_time(), ticket.actor, ticket.operation, reason)
        write_mark(store, date_after_overruled(store, mark), self.services.load_key())


def find_failed_proof(store: ObjectStore, manifest: Manifest, at: datetime) -> str:
    """Return the reason of that quarantine if a proof has caused it, which matching hashes do not refute."""
    try:
        text = read_small_object(store, MarkName(manifest.directory, MarkKind.QUARANTINED, at).key)
        content = json.loads(text.partition(b"\n")[0])
        is_of_proof = get_operation_abilities(content["operation"]).proves_backup
        return show_on_one_line(content["reason"]) if is_of_proof else ""
    except Corrupt, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return ""  # Quorate has not written this mark


# Prove the change log with the full backups: a backup and the log after it must give the next backup.


class DamagedLogError(Exception):
    """The log cannot be read after a revision."""

    def __init__(self, reason: str, revision: int) -> None:
        super().__init__(reason)
        self.revision = revision


@dataclass(frozen=True)
class LogProver:
    services: Services
    log: ChangeLog
    tick: Heartbeat

    def prove_due_parts(self, *, include_proved: bool) -> LogProofs:
        """Prove each part of the log that lies between two backups. A part that differs is quarantined."""
        try:
            index, backups = self.log.read_index(), self.log.read_backups()
            pairs = select_due_pairs(index, backups, include_proved=include_proved)
        except QuorateError as error:
            return LogProofs(findings=(f"the change log was not proved: {error}",))
        proved, findings = [], []
        damage = [Damage(key, why, is_old=bool(backups)) for key, why in index.problems.items()]
        for chain, earlier, later in pairs:
            part = f"the change log between {earlier.id} and {later.id}"
            self.tick(f"proving {part}")
            remove_other_backups(self._folder, pairs[0][2], earlier, later)
            try:
                if difference := self._prove_part(index, chain, earlier, later):
                    message = f"{part} is quarantined, so its moments cannot be restored: {difference}"
                    damage.append(Damage(f"{chain}/{later.id}", message))
                else:
                    proved.append(later.id)
            except DamagedLogError as error:  # named by its revision, because retention changes the pairs
                damage.append(Damage(f"{chain}/{error.revision}", f"{part} was not proved: {error}"))
            except QuorateError as error:
                message = f"{part} was not proved: {error}"
                if isinstance(error, Corrupt) or isinstance(error.__cause__, Corrupt):
                    damage.append(Damage(f"{chain}/{later.id}/backups", message, is_old=later != pairs[0][2]))
                else:
                    findings.append(message)
        if pairs:
            remove_other_backups(self._folder, pairs[0][2])
        return LogProofs(tuple(proved), tuple(findings), tuple(damage))

    def _prove_part(self, index: LogIndex, chain: str, earlier: Manifest, later: Manifest) -> str:
        """Compare, and store the result in the log. Return how the two differ; "" if they do not."""
        log, now = self.log, self.services.clock.time()
        differences = prove_log(
            self._read_backup(earlier),
            lambda: fail_on_damage(
                log.read_transactions(chain, after=earlier.revision, until=later.revision, index=index),
                earlier.revision,
            ),
            self._read_backup(later),
            directory=self.services.fold_directory,
            tick=self.tick,
        )
        if reason := "; ".join(differences):
            log.quarantine(chain, first=earlier.revision + 1, last=later.revision, now=now, reason=reason)
        else:
            log.record_proof(chain, first=earlier.revision + 1, last=later.revision, now=now)
        return reason

    def _read_backup(self, manifest: Manifest) -> Iterator[bytes]:
        store = KeptBackupStore(self.log.store, manifest, self._folder)
        return read_snapshot(store, self.services.cipher, manifest, self.log.identities)

    @property
    def _folder(self) -> Path:
        return self.services.fold_directory / KEPT_FOLDER / self.log.cluster


def fail_on_damage(transactions: Iterator[Transaction], revision: int) -> Iterator[Transaction]:
    """Let Corrupt cause no quarantine. That never ends, and a damaged segment may arrive intact next time."""
    try:
        for each in transactions:
            yield each
            revision = each.revision
    except Corrupt as error:
        raise DamagedLogError(str(error), revision) from error


# Keep the newest backup of a proof of the log on this machine, because the next proof begins with it.
# The file has the bytes of the store. It is kept only if they are encrypted, and if the disk has plenty of room.

KEPT_FOLDER = "proved"
FREE_SHARE = 0.1  # of the free space, for the files of all clusters together
READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class KeptBackupStore(StoreWrapper):
    """Reads one backup from its file in `folder` if that is sound, and otherwise writes the file on the way."""

    manifest: Manifest
    folder: Path  # of the cluster

    def get(self, key: str) -> Iterator[bytes]:
        assert key == self.manifest.key
        path = self.folder / self.manifest.stored_sha256
        return self._read_file(path) if self._is_sound(path) else self._download(path)

    def _is_sound(self, path: Path) -> bool:
        with suppress(OSError), path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == self.manifest.stored_sha256
        return False

    def _read_file(self, path: Path) -> Iterator[bytes]:
        try:
            with path.open("rb") as file:
                yield from iter(partial(file.read, READ_BYTES), b"")
        except OSError as error:
            raise Failed(f"{path} cannot be read: {error.strerror}") from error

    def _download(self, path: Path) -> Iterator[bytes]:
        """Ignore errors of the disk. The next proof finds the file incomplete, and downloads the backup again."""
        with ExitStack() as stack:
            copy = None
            with suppress(OSError):
                self.folder.mkdir(0o700, parents=True, exist_ok=True)
                if self.manifest.encryption and self._has_room():
                    copy = stack.enter_context(path.open("wb", buffering=0))
            for chunk in self.store.get(self.manifest.key):
                if copy:
                    with suppress(OSError):
                        copy.write(chunk)
                yield chunk

    def _has_room(self) -> bool:
        kept_bytes = sum(each.stat().st_size for each in self.folder.parent.glob("*/*"))
        needed_bytes = kept_bytes + self.manifest.stored_bytes + self.manifest.size_bytes  # the proof unpacks it
        return needed_bytes <= FREE_SHARE * shutil.disk_usage(self.folder).free


def remove_other_backups(folder: Path, *kept: Manifest) -> None:
    with suppress(OSError):
        for path in folder.iterdir():
            if all(path.name != each.stored_sha256 for each in kept):
                path.unlink()
