"""`quorate maintain`: free space in the databases of a cluster, one member after another."""

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption


def maintain(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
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
    """Back up etcd, then free space in its databases.

    This also works when etcd refuses every write (alarm NOSPACE). Quorate removes old revisions and defragments one
    member after another, while the others keep serving.

    The exit code is 3 if the data itself fills the quota.
    """
    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return typed.run("maintain")
