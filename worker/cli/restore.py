"""`quorate restore`: show the plan, ask for confirmation, start the restore, wait for its end."""

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.operation_options import (
    FromKeptOption,
    FromMemberOption,
    OldTokenOption,
    PoweredOffOption,
    SharedOptions,
    SiteEndpointOption,
    SnapshotOption,
    WithoutOption,
    add_shared_options,
    is_source_named,
)
from worker.cli.common.options import ClusterName, StoreName


@add_shared_options(after={"reason": ("powered_off", "without"), "incident": ("store",)})
def restore(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    snapshot: SnapshotOption = "latest",
    at: AtOption = None,
    revision: RevisionOption = None,
    from_member: FromMemberOption = "",
    from_kept: FromKeptOption = "",
    powered_off: PoweredOffOption = None,
    without: WithoutOption = None,
    endpoint: SiteEndpointOption = "",
    with_old_token: OldTokenOption = False,
    store: StoreName = "",
    shared: SharedOptions,
) -> int:
    """Restore a cluster from a backup, a moment or a member.

    Quorate shows the plan and asks before it changes anything. The present data is kept on the nodes. If a step fails
    before etcd starts, everything is undone.

    After the loss of a site, `--snapshot OLD/latest` puts a backup of the cluster OLD onto blank machines.

    A restore replaces the data of the whole cluster. If only some objects were deleted or changed, use `quorate
    undelete` or `quorate revert`. If one member is broken and the others have a quorum, use `quorate replace-member`.

    To see only the plan, add --dry-run. `quorate plan restore` shows the same plan, and can never start a restore.
    """
    from quorate.engine.options import RestoreOptions
    from worker.cli.common.planned_command import run_planned_command
    from worker.service.operations.requests import choose_default_moment

    def read_options() -> RestoreOptions:
        settings = get_cli_context(ctx).settings
        assert settings, "the inventory is read before the options"
        moment = (
            read_moment_choice(at, revision) if is_source_named(ctx) else choose_default_moment(settings, cluster)
        )
        return RestoreOptions(
            snapshot=snapshot,
            from_member=from_member,
            from_kept=from_kept,
            powered_off=tuple(powered_off or ()),
            without=tuple(without or ()),
            moment=moment,
            endpoint=endpoint,
            with_old_token=with_old_token,
        )

    return run_planned_command(ctx, "restore", cluster, shared, read_options, store=store)
