"""`quorate freeze`: stop etcd and the control plane of a cluster."""

import typer

from worker.cli.common.operation_options import BREAK_GLASS_PARAMETERS, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName


@add_shared_options(without=BREAK_GLASS_PARAMETERS)
def freeze(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Stop etcd and the control plane on every node.

    They cannot start again until you run `quorate thaw`. This limits the damage while you investigate.

    To stop only Quorate's daemon, use `quorate down`.
    """
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "freeze", cluster, shared)
