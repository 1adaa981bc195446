"""Exclude a backup from the retention, or include it again, with a name and a reason."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from quorate.backup.marks import Mark, MarkKind, date_after_overruled, write_mark
from quorate.errors import BadInput, QuorateError
from quorate.remote.command import Ticket
from quorate.text.control_characters import show_on_one_line
from worker.runtime.wiring import Wiring
from worker.service.backups.lookup import find_snapshot, list_holding_stores, read_marks
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome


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


def change_protection(
    wiring: Wiring, change: ProtectionChange, *, fields: dict[str, Any], warn: Callable[[str], None]
) -> None:
    """Write the mark in this process, without a daemon, and record it in the state directory and in the store.

    Each store is pruned by its own marks, so each store that has the backup gets one.
    """
    manifest, reason = find_snapshot(wiring, change.snapshot, change.store, warn=warn), change.reason.strip()
    kind = MarkKind.PROTECTED if change.protects else MarkKind.UNPROTECTED
    ticket = Ticket(make_operation_id("mark"), 1, 1, "mark", change.actor)
    fields.update(operation=ticket.operation, cluster=manifest.cluster, snapshot=manifest.id, reason=reason)
    with record_outcome(wiring, ticket.operation, kind.value, fields):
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
            warn(f"warning: the store {name} has not got the mark, so repeat this command later: {why}")
        fields.update(protected=read_marks(wiring, manifest, marked[0]).protected)
