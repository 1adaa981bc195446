"""`quorate snapshots protect` and `unprotect`: exclude a backup from retention, with a name and a reason."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import ActorOption, OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.inputs import get_actor, make_operation_id
from worker.service.snapshot_lookup import SnapshotId

if TYPE_CHECKING:
    from quorate.backup.marks import MarkKind

FIELDS = ("operation", "cluster", "snapshot", "protected", "reason")
ProtectReasonOption = Annotated[
    str,
    typer.Option(
        "--reason",
        metavar="TEXT",
        help="Say why you do this. The reason is required, and it is stored beside the backup.",
    ),
]


def protect(
    ctx: typer.Context,
    snapshot: SnapshotId,
    *,
    reason: ProtectReasonOption = "",
    store: StoreName = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Protect a backup from the retention.

    The backup stays until you run `quorate snapshots unprotect`.
    """
    from quorate.backup.marks import MarkKind

    return mark_snapshot(ctx, snapshot, MarkKind.PROTECTED, reason, store, get_actor(who), output)


def unprotect(
    ctx: typer.Context,
    snapshot: SnapshotId,
    *,
    reason: ProtectReasonOption = "",
    store: StoreName = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Let the retention remove a protected backup again."""
    from quorate.backup.marks import MarkKind

    return mark_snapshot(ctx, snapshot, MarkKind.UNPROTECTED, reason, store, get_actor(who), output)


def mark_snapshot(
    ctx: typer.Context, snapshot: str, kind: "MarkKind", reason: str, store: str, who: str, output: OutputForm
) -> int:
    """Write the mark in this process, without a daemon, and record it in the state directory and in the store."""
    from quorate.backup.marks import Mark, write_mark
    from quorate.remote.command import Ticket
    from worker.service.record_lookup import record_outcome
    from worker.service.snapshot_lookup import find_snapshot, read_backup_index

    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS)) as fields:
        if not reason.strip():
            raise BadInput("--reason is missing: it explains the mark to others later")
        wiring = here.wiring()
        found = find_snapshot(wiring, snapshot, store)
        ticket = Ticket(make_operation_id("mark"), 1, 1, "mark", who)
        fields.update(operation=ticket.operation, cluster=found.cluster, snapshot=found.id, reason=reason.strip())
        with record_outcome(wiring, ticket.operation, kind.value, fields):
            mark = Mark(found.directory, kind, datetime.now(UTC), who, ticket.operation, reason.strip())
            write_mark(wiring.marking(found.cluster, store, ticket), mark, wiring.signing)
            protected = read_backup_index(wiring, found.cluster, store).standing(found).protected
            fields.update(protected=protected)
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(
            f"{found.id} is {'protected: retention does not remove it' if protected else 'no longer protected'}"
        )
    return 0
