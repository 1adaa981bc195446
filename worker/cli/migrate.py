"""`quorate migrate`: move a cluster to other nodes."""

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption
from worker.cli.scale import RemoveOption, change_members


def migrate(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    remove: RemoveOption = None,
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    break_glass: BreakGlassOption = False,
    incident: IncidentOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Move a cluster to new nodes.

    Write the new nodes into the inventory first. Quorate exchanges one old member for one new member at a time, and
    the API servers follow. Every present member leaves, unless you name some with --remove.
    """

    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return change_members(typed, "migrate", remove or [])
