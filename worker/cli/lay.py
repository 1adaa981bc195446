"""`quorate lay`: restore missing files of a node from a backup's bundle, and start its control plane again."""

from typing import Annotated

import typer

from worker.cli.common import completion
from worker.cli.common.operation_options import OVERRIDE_PARAMETERS, SharedOptions, SnapshotOption, add_shared_options
from worker.cli.common.options import ClusterName

NodeOption = Annotated[
    str,
    typer.Option(
        "--node",
        metavar="NODE",
        help="Put the missing files on this node.",
        autocompletion=completion.complete_members,
    ),
]


@add_shared_options(without=OVERRIDE_PARAMETERS)
def lay(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    node: NodeOption,
    snapshot: SnapshotOption = "latest",
    shared: SharedOptions,
) -> int:
    """Put back the files that a node has lost.

    The files, such as certificates and keys, come from the bundle of a backup. Files that exist are not touched.

    This command brings back none of etcd's data. If a member has lost its data, use `quorate replace-member`.
    """
    from quorate.engine.options import LayOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "lay", cluster, shared, lambda: LayOptions(node, snapshot))
