"""`quorate snapshots protect` and `unprotect`: exclude a backup from retention, with a name and a reason."""

from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ActorOption, OutputOption, SnapshotId, StoreName
from worker.cli.common.output import OutputForm, print_warning
from worker.service.inputs import get_actor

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
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Protect a backup from the retention.

    The backup stays until you run `quorate snapshots unprotect`.
    """
    return mark_snapshot(
        ctx, snapshot, output, protects=True, reason=reason, store=store, actor=get_actor(actor_option)
    )


def unprotect(
    ctx: typer.Context,
    snapshot: SnapshotId,
    *,
    reason: ProtectReasonOption = "",
    store: StoreName = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Let the retention remove a protected backup again."""
    return mark_snapshot(
        ctx, snapshot, output, protects=False, reason=reason, store=store, actor=get_actor(actor_option)
    )


def mark_snapshot(
    ctx: typer.Context, snapshot: str, output: OutputForm, *, protects: bool, reason: str, store: str, actor: str
) -> int:
    from worker.service.backups.protect import ProtectionAnswer, ProtectionChange, change_protection

    cli = get_cli_context(ctx, output)
    with cli.open_answer(ProtectionAnswer) as answer:
        change = ProtectionChange(snapshot=snapshot, store=store, protects=protects, actor=actor, reason=reason)
        change_protection(cli.build_wiring(), change, answer=answer, warn=print_warning)
    state = "protected: retention does not remove it" if answer.protected else "no longer protected"
    cli.print_answer(answer, lambda: f"{answer.snapshot} is {state}")
    return 0
