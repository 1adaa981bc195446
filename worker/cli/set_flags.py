"""`quorate set-flags`: other values for flags of etcd, one member after another."""

from typing import Annotated

import typer

from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName

Assignments = Annotated[
    list[str],
    typer.Argument(
        metavar="[FLAG=VALUE]...",
        help="Give each flag of etcd without its dashes, such as quota-backend-bytes=8GiB.",
        show_default=False,
    ),
]


@add_shared_options()
def set_flags(ctx: typer.Context, cluster: ClusterName, assignments: Assignments, *, shared: SharedOptions) -> int:
    """Change flags of etcd, such as its quota, one member at a time.

    You can set the quota, the compaction, the heartbeat and the election timeout, the snapshot count, the limits of
    requests, the checks for corruption, and the log level. `quorate page set-flags` lists the flags.

    Quorate edits the file in which each value is set, and restarts the leader last. If a member does not come back,
    all get their former flags. If the quota of K3s is full, all its servers restart at once.
    """
    from quorate.engine.options import FlagOptions
    from quorate.etcd.tunable_flags import parse_assignments
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "set-flags", cluster, shared, lambda: FlagOptions(parse_assignments(assignments)))
