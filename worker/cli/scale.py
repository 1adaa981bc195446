"""`quorate scale`: add and remove members while the cluster serves."""

from dataclasses import replace
from typing import Annotated

import typer

from worker.cli.common import completion
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption

RemoveOption = Annotated[
    list[str] | None,
    typer.Option(
        "--remove",
        metavar="MEMBER",
        help="Remove this member from the cluster. Repeat the option for each member.",
        autocompletion=completion.complete_members,
    ),
]


def scale(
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
    """Add members to a cluster, or remove members.

    Quorate adds the members of the inventory that the cluster does not have yet, and removes those that you name with
    --remove. A new node needs etcd's unit and certificates, or only kubeadm. `quorate page scale` has the details.
    """

    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return change_members(typed, "scale", remove or [])


def change_members(typed: RollingCommand, runbook: str, remove: list[str]) -> int:
    return typed.run(runbook, lambda request: replace(request, remove=tuple(dict.fromkeys(remove))))
