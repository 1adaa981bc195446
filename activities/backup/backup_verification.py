"""Verify backups in the store: fetch, compare, and store a mark with the result."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from activities.backup.log_proof import LogProver
from activities.cluster.bundle_reader import bundle_defect
from activities.continuous.change_log import open_change_log
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from activities.streams.snapshot_reader import verify_snapshot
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
)
from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import Corrupt, QuorateError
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
