"""`quorate restore`: show the plan, ask for confirmation, start the restore, wait for its end."""

from dataclasses import replace
from typing import TYPE_CHECKING

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import (
    BreakGlassOption,
    ConfirmOption,
    IncidentOption,
    check_break_glass,
    run_planned_command,
)
from worker.cli.plan import (
    FromKeptOption,
    FromMemberOption,
    OverrideGateOption,
    PoweredOffOption,
    ReasonOption,
    SnapshotOption,
    WithoutOption,
    advise_after_refused_restore,
    build_restore_request,
)

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest
    from worker.inventory_file import Settings

VERB = "restore"


def restore(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    snapshot: SnapshotOption = "latest",
    from_member: FromMemberOption = "",
    from_kept: FromKeptOption = "",
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    powered_off: PoweredOffOption = None,
    without: WithoutOption = None,
    break_glass: BreakGlassOption = False,
    incident: IncidentOption = "",
    store: StoreName = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Restore a cluster from a backup or from a member.

    Quorate shows the plan and asks before it changes anything. The present data is kept on the nodes. If a step fails
    before etcd starts, everything is undone.
    """

    def build_request(settings: "Settings") -> "OperationRequest":
        request = build_restore_request(
            settings,
            cluster,
            snapshot=snapshot,
            from_member=from_member,
            from_kept=from_kept,
            gates=override_gate or [],
            reason=reason,
            who=who,
            powered_off=powered_off or [],
            without=without or [],
            store=store,
        )
        return replace(request, incident=check_break_glass(break_glass, incident, reason))

    return run_planned_command(
        ctx,
        "restore",
        cluster,
        confirm=confirm,
        dry_run=dry_run,
        wait_timeout=wait_timeout,
        output=output,
        request=build_request,
        after_refusal=advise_after_refused_restore,
        store=store,
    )
