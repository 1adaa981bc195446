"""`quorate thaw`: start a frozen cluster again."""

import typer

from worker.cli.common.operation_options import BREAK_GLASS_PARAMETERS, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName


@add_shared_options(without=BREAK_GLASS_PARAMETERS)
def thaw(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Start a frozen cluster again.

    Only the processes that ran before `quorate freeze` are started.

    To start one member whose etcd has failed, use `quorate start-member`.
    """
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "thaw", cluster, shared)
