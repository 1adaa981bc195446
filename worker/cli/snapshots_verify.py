"""`quorate snapshots verify`: check one backup here, or let the daemon verify or prove those of a cluster."""

from typing import Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.options import ActorOption, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.common.sandbox_options import OnMemberOption
from worker.cli.views.backups import render_sound_snapshot
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.backups import ProofAnswer, VerificationAnswer

SnapshotOrCluster = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT|CLUSTER",
        help="This is an id from `quorate snapshots ls`, CLUSTER/latest, or the name of a cluster.",
        autocompletion=completion.complete_clusters_and_snapshots,
    ),
]
AllOption = Annotated[
    bool, typer.Option("--all", help="If you name a cluster, also verify the backups that were verified recently.")
]
AcceptOption = Annotated[
    str,
    typer.Option(
        "--accept",
        metavar="WHY",
        help="If you name a cluster, accept the damage that no newer backup depends on. It is then only a note.",
    ),
]
RestoreOption = Annotated[
    bool, typer.Option("--restore", help="Start etcd from the backup in the sandbox, and compare its data.")
]


def verify(
    ctx: typer.Context,
    snapshot: SnapshotOrCluster,
    *,
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    restore: RestoreOption = False,
    on_member: OnMemberOption = False,
    everything: AllOption = False,
    accept: AcceptOption = "",
    actor_option: ActorOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check that a backup is not damaged.

    Quorate fetches and decrypts the backup, compares its hashes and its content, checks every page of the database,
    and records the result. The exit code is 7 if the backup is damaged.

    If you name a cluster, the daemon verifies every backup that was not verified within `backup.verify_within`. The
    exit code is then 3 if one is damaged, or if no backup counts.

    With --restore, the daemon starts an etcd from the backup in the sandbox. For a cluster, it takes the newest
    backup that counts.

    With --at or --revision, Quorate checks the snapshot of that moment in place of a backup.
    """
    from worker.service.backups.requests import prepare_proof, prepare_verification

    if on_member and not restore:
        raise BadInput("--on-member says where a backup is restored, so it needs --restore")
    if everything and (restore or "/" in snapshot):
        raise BadInput("--all is for a whole cluster, and not with --restore, which takes the newest backup")
    has_moment = at is not None or revision is not None
    if everything and has_moment:
        raise BadInput("--all is for the backups of a cluster, and not for one moment")
    if accept and (restore or has_moment or "/" in snapshot):
        raise BadInput("--accept is for a whole cluster, and not with --restore, --at or --revision")
    cli, actor = get_cli_context(ctx, output), get_actor(actor_option)
    if ("/" in snapshot or has_moment) and not restore:
        return verify_in_this_process(cli, snapshot, actor, at=at, revision=revision, store=store)
    runbook, timeout_s = "prove" if restore else "verify", parse_duration_option(wait_timeout)
    with cli.open_answer(ProofAnswer if restore else VerificationAnswer, runbook=runbook):
        settings = cli.open_settings()
        request = (
            prepare_proof(
                cli.build_wiring(),
                snapshot,
                actor,
                store=store,
                on_member=on_member,
                choice=read_moment_choice(at, revision),
                warn=print_warning,
            )
            if restore
            else prepare_verification(
                settings, snapshot, actor, store=store, include_recent=everything, accepted=accept
            )
        )
        result = OperationFollower(cli, timeout_s).start_and_wait(settings, runbook, request)
    return print_result(result, cli)


def verify_in_this_process(
    cli: CliContext, snapshot: str, actor: str, *, at: str | None, revision: int | None, store: str
) -> int:
    from worker.service.backups.verify import CheckedSnapshot, verify_moment, verify_snapshot

    with cli.open_answer(CheckedSnapshot) as answer:
        wiring, moment = cli.build_wiring(), None
        if choice := read_moment_choice(at, revision):
            manifest, moment = verify_moment(wiring, snapshot, choice, store=store, answer=answer, warn=print_warning)
        else:
            manifest = verify_snapshot(wiring, snapshot, actor, store=store, answer=answer, warn=print_warning)
    cli.print_answer(answer, lambda: render_sound_snapshot(manifest, moment))
    return 0
