"""`quorate maintain`: free space in the databases of a cluster, one member after another."""

import typer

from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName


@add_shared_options()
def maintain(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Back up etcd, then free space in its databases.

    This also works when etcd refuses every write (alarm NOSPACE). Quorate removes old revisions and defragments one
    member after another, while the others keep serving.

    If the alarm CORRUPT is left over from a removed member, Quorate compares the members and only disarms it.

    The exit code is 3 if the data itself fills the quota.

    If the daemon does not run, use `quorate defrag`, which takes no backup.
    """
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "maintain", cluster, shared)
