"""`quorate start-member`: start a member whose process has failed."""

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, MemberName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand, name_member
from worker.cli.plan import OverrideGateOption, ReasonOption


def start_member(
    ctx: typer.Context,
    cluster: ClusterName,
    member: MemberName,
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
    """Start a member whose etcd has failed.

    Quorate starts it only if systemd reports the failure, and waits until the member votes again.
    """
    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return typed.run("start-member", lambda request: name_member(request, member))
