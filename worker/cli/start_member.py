"""`quorate start-member`: start a member whose process has failed."""

import typer

from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName, MemberName


@add_shared_options()
def start_member(ctx: typer.Context, cluster: ClusterName, member: MemberName, *, shared: SharedOptions) -> int:
    """Start a member whose etcd has failed.

    Quorate starts it only if systemd reports the failure, and waits until the member votes again.

    If the data of the member is lost or damaged, use `quorate replace-member`. To start a frozen cluster, use
    `quorate thaw`.
    """
    from quorate.engine.options import MemberOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "start-member", cluster, shared, lambda: MemberOptions(member))
