"""`quorate rotate-authority`: replace the certificate authority of etcd."""

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption
from worker.cli.rotate_certificates import AuthorityCertOption, AuthorityKeyOption, add_authority


def rotate_authority(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    authority_cert: AuthorityCertOption = "",
    authority_key: AuthorityKeyOption = "",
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
    """Replace the certificate authority of etcd.

    Every certificate that it has signed is replaced too. Each member and each API server restarts twice.
    """
    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return typed.run("rotate-authority", lambda request: add_authority(request, authority_cert, authority_key))
