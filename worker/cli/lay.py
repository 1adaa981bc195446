"""`quorate lay`: restore missing files of a node from a backup's bundle, and start its control plane again."""

from typing import TYPE_CHECKING, Annotated

import typer

from worker.cli.common import completion
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import (
    ConfirmOption,
    build_cluster_request,
    run_planned_command,
)
from worker.cli.plan import SnapshotOption, advise_inspection

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest
    from worker.inventory_file import Settings

NodeOption = Annotated[
    str,
    typer.Option(
        "--node",
        metavar="NODE",
        help="Put the missing files on this node.",
        autocompletion=completion.complete_members,
    ),
]


def lay(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    node: NodeOption,
    snapshot: SnapshotOption = "latest",
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Put back the files that a node has lost.

    The files, such as certificates and keys, come from the bundle of a backup. Files that exist are not touched.
    """
    return run_planned_command(
        ctx,
        "lay",
        cluster,
        confirm=confirm,
        dry_run=dry_run,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: build_lay_request(settings, cluster, node, snapshot, who),
        after_refusal=advise_inspection,
    )


def build_lay_request(settings: "Settings", cluster: str, node: str, snapshot: str, who: str) -> "OperationRequest":
    """Build the request. BadInput for an unknown node."""
    from dataclasses import replace

    from quorate.runbooks.lay import get_requested_member

    request = replace(build_cluster_request(settings, "lay", cluster, who), snapshot=snapshot, member=node)
    get_requested_member(request)
    return request
