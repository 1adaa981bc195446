"""Protect a backup from the retention, and show or request what the retention removes."""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from hashlib import sha256

from quorate.backup.catalogue import Manifest
from quorate.backup.marks import Mark, MarkKind, date_after_overruled, write_mark
from quorate.backup.retention import RetentionDecision
from quorate.backup.store_listing import UndeliveredBackup
from quorate.backup_runbooks.prune import (
    PruneRequest,
    StrayDirectory,
    build_prune_request,
    describe_hidden_objects,
    list_retention_findings,
)
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput, QuorateError
from quorate.remote.command import Ticket
from worker.runtime.wiring import Wiring
from worker.service.answer import Answer, ErrorAnswer
from worker.service.backup.lookup import find_snapshot, list_holding_stores, read_marks
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome

# Exclude a backup from the retention, or include it again, with a name and a reason.


@dataclass(frozen=True, slots=True, kw_only=True)
class ProtectionChange:
    """Who protects a snapshot or ends its protection, and why. BadInput without a reason."""

    snapshot: str
    store: str
    protects: bool
    actor: str
    reason: str

    def __post_init__(self) -> None:
        if not self.reason.strip():
            raise BadInput("--reason is missing: it explains the mark to others later")


class ProtectionAnswer(Answer, heading="quorate snapshots protect, unprotect"):
    operation: str
    cluster: str
    snapshot: str
    protected: bool
    """True if the backup is protected now."""
    reason: str
    """The reason that you have given."""
    error: ErrorAnswer | None = None


def change_protection(
    wiring: Wiring, change: ProtectionChange, *, answer: ProtectionAnswer, warn: Callable[[str], None]
) -> None:
    """Write the mark in this process, without a daemon, and record it in the state directory and in the store.

    Each store that has the backup gets a mark. The daemon delivers a protection that a store has missed.
    """
    manifest, reason = find_snapshot(wiring, change.snapshot, change.store, warn=warn), change.reason.strip()
    kind = MarkKind.PROTECTED if change.protects else MarkKind.UNPROTECTED
    ticket = Ticket(make_operation_id("mark"), 1, 1, "mark", change.actor)
    answer.update(operation=ticket.operation, cluster=manifest.cluster, snapshot=manifest.id, reason=reason)
    with record_outcome(wiring, ticket.operation, kind.value, answer):
        mark = Mark(manifest.directory, kind, datetime.now(UTC), change.actor, ticket.operation, reason)
        names, errors = list_holding_stores(wiring, manifest, change.store)
        for name in names:
            try:
                store = wiring.open_audited_store(manifest.cluster, name, ticket)
                write_mark(store, date_after_overruled(store, mark), wiring.signing_key)
            except QuorateError as error:
                errors[name] = error
        if not (marked := [name for name in names if name not in errors]):
            raise errors[names[0]]
        for name, failure in errors.items():
            why = show_on_one_line(str(failure))
            if change.protects:
                note_missed_protection(wiring, manifest, name, why)
            remedy = (
                "the daemon of this machine delivers it later" if change.protects else "repeat this command later"
            )
            warn(f"warning: the store {name} has not got the mark, so {remedy}: {why}")
        answer.protected = read_marks(wiring, manifest, marked[0]).protected


def note_missed_protection(wiring: Wiring, manifest: Manifest, store: str, error: str) -> None:
    """Record the backup as undelivered. The daemon then copies what the store lacks of it, with its protection."""
    record = UndeliveredBackup(
        cluster=manifest.cluster,
        store=store,
        snapshot=manifest.id,
        directory=manifest.directory,
        manifest_sha256=sha256(manifest.encode()).hexdigest(),
        since=time.time(),
        is_locked=wiring.settings.get_cluster(manifest.cluster).backup.lock is not None,
        error=error,
        is_protected=True,
    )
    wiring.undelivered.write_record(record)


# Show which backups the retention removes, and prepare the request that removes exactly these.


@dataclass(frozen=True, slots=True)
class PrunePreview:
    """What the retention decides now. `request` removes no other backups than those that may go here."""

    request: PruneRequest
    decisions: tuple[RetentionDecision, ...]
    strays: tuple[StrayDirectory, ...]
    findings: tuple[str, ...]

    @property
    def has_removals(self) -> bool:
        return any(not each.stays for each in self.decisions) or any(not each.stays for each in self.strays)

    @property
    def has_findings(self) -> bool:
        return bool(self.findings) or any(each.alarming for each in self.strays)


def preview_prune(wiring: Wiring, cluster: str, actor: str, *, store: str = "") -> PrunePreview:
    """Read the store, and decide as a run does that a person confirms. Nothing is removed."""
    store_settings = wiring.settings.get_store(cluster, store)
    request = build_prune_request(
        wiring.settings.inventory, cluster, make_operation_id("prune"), actor, store=store_settings
    )
    request = replace(request, shown=())
    decisions, strays, hidden_keys = wiring.prune_activities.look(wiring.named_stores.at(store_settings), request)
    findings = (*list_retention_findings(decisions), *describe_hidden_objects(hidden_keys))
    removable_ids = tuple(each.manifest.id for each in decisions if not each.stays)
    return PrunePreview(replace(request, shown=removable_ids), decisions, strays, findings)
