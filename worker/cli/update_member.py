"""`quorate update-member`: give a member another address."""

import typer

from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName, MemberName


@add_shared_options()
def update_member(ctx: typer.Context, cluster: ClusterName, member: MemberName, *, shared: SharedOptions) -> int:
    """Change the addresses of a member.

    The member gets the URLs that the inventory has for it. It keeps its id and its data.

    If its data is lost or damaged, use `quorate replace-member`. To move members to other nodes, use `quorate
    migrate`.
    """
    from quorate.engine.options import MemberOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "update-member", cluster, shared, lambda: MemberOptions(member))
