"""`quorate scale`: add and remove members while the cluster serves."""

import typer

from worker.cli.common.operation_options import RemoveOption, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName


@add_shared_options()
def scale(ctx: typer.Context, cluster: ClusterName, *, remove: RemoveOption = None, shared: SharedOptions) -> int:
    """Add members to a cluster, or remove members.

    Quorate adds the members of the inventory that the cluster does not have yet, and removes those that you name with
    --remove. A new node needs etcd's unit and certificates, or only kubeadm. `quorate page scale` has the details.

    To exchange members for members on new nodes, use `quorate migrate`.
    """
    from quorate.engine.options import MembershipOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(ctx, "scale", cluster, shared, lambda: MembershipOptions(tuple(remove or ())))
