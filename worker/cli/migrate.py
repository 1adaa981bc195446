"""`quorate migrate`: move a cluster to other nodes."""

import typer

from worker.cli.common.operation_options import RemoveOption, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName


@add_shared_options()
def migrate(ctx: typer.Context, cluster: ClusterName, *, remove: RemoveOption = None, shared: SharedOptions) -> int:
    """Move a cluster to new nodes.

    Write the new nodes into the inventory first. Quorate exchanges one old member for one new member at a time, and
    the API servers follow. Every present member leaves, unless you name some with --remove.

    To change only the number of members, use `quorate scale`. If a member stays on its node and gets other addresses,
    use `quorate update-member`.
    """
    from quorate.engine.options import MembershipOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "migrate", cluster, shared, lambda: MembershipOptions(tuple(remove or ())))
