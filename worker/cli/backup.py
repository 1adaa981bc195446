"""`quorate backup`: take a verified snapshot now, wait for it and print the result."""

from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import Detached, Failed, OtherInventory, QuorateError, StillRunning
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.views.results import print_result
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option

if TYPE_CHECKING:
    from quorate.engine.runbook import RunbookResult
    from worker.inventory_file import Settings

UNFINISHED_ERRORS = (StillRunning, Detached)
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
        help="Take the snapshot from this member. The backup fails if the member is unavailable.",
    ),
]


def backup(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    accept: AcceptOption = "",
    member: MemberOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Take a verified backup now.

    The daemon takes a snapshot, stores it, reads it back and publishes it. The exit code is 0 if the backup is
    verified, 3 if there are findings, and 10 if it failed.
    """
    here = cli_context(ctx)
    with json_errors(here, output, {}, runbook="backup") as fields:
        waiting = OperationFollower(here, output, parse_duration_option(wait_timeout), fields)
        result = take_backup(waiting, here.settings(), cluster, get_actor(who), accepted=accept, member=member)
    return print_result(result, here, output)


def take_backup(
    waiting: OperationFollower, settings: "Settings", cluster: str, who: str, *, accepted: str, member: str
) -> "RunbookResult":
    """Run the backup. Any error after its start is a failed backup, exit 10; the error's kind says more."""
    from quorate.backup.request import build_backup_request

    settings.cluster(cluster)
    try:
        asked = build_backup_request(
            settings.inventory, cluster, make_operation_id("backup"), who, accepted=accepted, member=member
        )
        return waiting.begin(settings, "backup", asked)
    except (*UNFINISHED_ERRORS, OtherInventory):
        raise
    except QuorateError as error:
        if "operation" not in waiting.fields:
            raise
        waiting.fields["outcome"] = "failed"
        raise build_backup_error(error) from error


def build_backup_error(error: QuorateError) -> Failed:
    out = Failed(str(error), next=error.next)
    out.kind = error.kind  # type: ignore[misc]  # the contract wants the first cause, under the code of a failed backup
    return out
