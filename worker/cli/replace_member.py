"""`quorate replace-member`: replace one member while the cluster serves."""

import typer

from worker.cli.common.operation_options import (
    OddOneOutOption,
    ReplacedMemberArgument,
    SharedOptions,
    add_shared_options,
    select_replaced_member,
)
from worker.cli.common.options import ClusterName


@add_shared_options()
def replace_member(
    ctx: typer.Context,
    cluster: ClusterName,
    member: ReplacedMemberArgument = "",
    *,
    odd_one_out: OddOneOutOption = False,
    shared: SharedOptions,
) -> int:
    """Replace one member while the others keep serving.

    The member is removed, joins again as a learner, copies the data from the others, and gets its vote back.

    If the data of the member is intact and only its etcd has failed, use `quorate start-member`. If only its
    addresses change, use `quorate update-member`. If the node has lost certificates or other files, use `quorate
    lay`. If the cluster has lost its quorum for good, use `quorate restore`.
    """
    from quorate.engine.options import ReplacementOptions
    from worker.cli.common.planned_command import run_planned_command

    return run_planned_command(
        ctx,
        "replace-member",
        cluster,
        shared,
        lambda: ReplacementOptions(select_replaced_member(member, odd_one_out=odd_one_out)),
    )
