"""Verify backups in the store: fetch, compare, and store a mark with the result."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

from temporalio import activity

from activities.backup.log_proof import LogProver
from activities.cluster.bundle_reader import bundle_defect
from activities.continuous.change_log import open_change_log
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from activities.streams.snapshot_reader import verify_snapshot
from quorate.backup.catalogue import Manifest
from quorate.backup.marks import Mark, MarkKind, date_after_overruled, write_mark
from quorate.converge import Heartbeat
from quorate.errors import Corrupt, QuorateError
from quorate.ports import ObjectStore
from quorate.remote.command import Ticket
from quorate.runbooks.verify import (
    DueVerifications,
    VerifyRequest,
    VerifyResult,
    VerifyStepInput,
    add_log_proofs,
    build_verify_result,
    find_due_verifications,
    get_newest_counting_id,
)


@dataclass(frozen=True)
class VerifyActivities:
    services: Services

    @activity.defn(name="snapshots.due", no_thread_cancel_exception=True)
    def due(self, task: VerifyStepInput) -> DueVerifications:
        store = self.services.stores.at(task.request.store, build_ticket(task))
        return self._due(store, task.request)

    @activity.defn(name="snapshots.verify", no_thread_cancel_exception=True)
    def verify(self, task: VerifyStepInput) -> VerifyResult:
        """Verify all chosen backups, then prove the change log. A retry fetches only what has no mark."""
        ticket = build_ticket(task)
        return self._verify(task, ticket, self.services.tick)

    def proved(self, store: ObjectStore, manifest: Manifest, identities: tuple[str, ...], ticket: Ticket) -> None:
        """Mark the backup as verified. If it is damaged twice in a row, mark it as quarantined and raise Corrupt."""
        try:
            verify_snapshot(store, self.services.cipher, manifest, identities)
        except Corrupt:
            self._again(store, manifest, identities, ticket)  # the network may have caused the first failure
        self._mark(store, manifest, MarkKind.VERIFIED, ticket)

    def bundle(self, store: ObjectStore, manifest: Manifest, identities: tuple[str, ...]) -> str:
        """Return what is wrong with the bundle, or an empty text.

        It does not lead to a quarantine, because the snapshot is sound.
        """
        return bundle_defect(store, self.services.cipher, manifest, identities)

    def _again(self, store: ObjectStore, manifest: Manifest, identities: tuple[str, ...], ticket: Ticket) -> None:
        try:
            verify_snapshot(store, self.services.cipher, manifest, identities)
        except Corrupt as error:
            self._mark(store, manifest, MarkKind.QUARANTINED, ticket, str(error))
            raise

    def _due(self, store: ObjectStore, request: VerifyRequest) -> DueVerifications:
        index = self.services.read_backup_index(store, request.store, request.cluster)
        now = datetime.fromtimestamp(self.services.clock.time(), UTC)
        return find_due_verifications(
            index, request.verify_within_s, self._find_untrusted(index.manifests, request), now
        )

    def _verify(self, task: VerifyStepInput, ticket: Ticket, tick: Heartbeat) -> VerifyResult:
        request = task.request
        store = self.services.stores.at(request.store, ticket)
        left = set(self._due(store, request).snapshots) if ticket.attempt > 1 else set(task.due.snapshots)
        index = self.services.read_backup_index(store, request.store, request.cluster)
        manifests = {each.id: each for each in index.manifests}
        sound: list[Manifest] = []
        broken: dict[str, str] = {}
        unread: dict[str, str] = {}
        bundles: dict[str, str] = {}
        for id_ in task.due.snapshots:
            if (manifest := manifests.get(id_)) is None:
                continue  # removed by retention meanwhile
            tick(f"verifying {id_}")
            try:
                if id_ in left:
                    self.proved(store, manifest, request.identities, ticket)
                sound.append(manifest)
                if why := self.bundle(store, manifest, request.identities):
                    bundles[id_] = why
            except Corrupt as error:
                broken[id_] = str(error)
            except QuorateError as error:
                unread[id_] = str(error)
        if task.due.snapshots:  # they have new marks
            index = self.services.read_backup_index(store, request.store, request.cluster)
        good = get_newest_counting_id(index, self._find_untrusted(index.manifests, request))
        result = build_verify_result(task, sound, broken, unread, good, bundles)
        if not request.proves_log:
            return result
        log = open_change_log(self.services, request.store, request.cluster, request.identities, ticket)
        include_proved = not request.verify_within_s and ticket.attempt == 1
        return add_log_proofs(
            result, LogProver(self.services, log, tick).prove_due_parts(include_proved=include_proved)
        )

    def _find_untrusted(self, manifests: tuple[Manifest, ...], request: VerifyRequest) -> Mapping[str, str]:
        return self.services.find_untrusted(manifests, request.cluster, request.trust)

    def _mark(self, store: ObjectStore, manifest: Manifest, kind: MarkKind, ticket: Ticket, reason: str = "") -> None:
        at = datetime.fromtimestamp(self.services.clock.time(), UTC)
        mark = Mark(manifest.directory, kind, at, ticket.actor, ticket.operation, reason)
        write_mark(store, date_after_overruled(store, mark), self.services.load_key())
