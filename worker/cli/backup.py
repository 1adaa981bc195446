"""`quorate backup`: take a verified snapshot now, wait for it and print the result."""

from typing import Annotated

import typer

from quorate.common.errors import QuorateError
from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.backups import BackupAnswer
lazy from worker.service.backup.requests import build_backup_failure, prepare_backup

AcceptOption = Annotated[
    str,
    typer.Option(
        metavar="REASON",
        help="Say why the cluster has much less data than before. A suspect backup then counts, with the "
        "outcome `degraded`.",
    ),
]
MemberOption = Annotated[
    str,
    typer.Option(
        "--from",
        metavar="MEMBER",
        help="Take the snapshot from this member of the cluster. The backup fails if the member is unavailable.",
    ),
]


def backup(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    actor_option: ActorOption = "",
    accept: AcceptOption = "",
    member: MemberOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Take a verified backup now.

    The daemon takes a snapshot, stores it, reads it back and publishes it. The exit code is 0 if the backup is
    verified, 3 if there are findings, and 10 if it failed.

    To try the scheduled backup now, use `quorate schedule run-now`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(BackupAnswer, runbook="backup") as answer:
        follower = OperationFollower(cli, parse_duration_option(wait_timeout))
        settings = cli.open_settings()
        request = prepare_backup(settings, cluster, get_actor(actor_option), accept_reason=accept, member=member)
        try:
            result = follower.start_and_wait(settings, "backup", request)
        except QuorateError as error:
            if hasattr(answer, "operation") and (failure := build_backup_failure(error)):
                answer.outcome = "failed"
                raise failure from error
            raise
    return print_result(result, cli)
