"""`quorate scale`: add and remove members while the cluster serves."""

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import QuorateError
from worker.cli import completion
from worker.cli.follow import HOUR
from worker.cli.options import (
    ActorOption,
    CliContext,
    ClusterName,
    OutputForm,
    OutputOption,
    WaitTimeoutOption,
)
from worker.cli.plan import OverrideGateOption, ReasonOption
from worker.cli.planned_command import BreakGlassOption, ConfirmOption, DryRunOption, IncidentOption
from worker.cli.rolling_command import RollingCommand, advise_daemon_restart

if TYPE_CHECKING:
    from quorate.engine.operation import RestoreResult
    from quorate.engine.plan import Plan

RemoveOption = Annotated[
    list[str] | None,
    typer.Option(
        "--remove",
        metavar="MEMBER",
        help="A member that leaves; may be repeated.",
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
    """Add the members of the inventory that the cluster lacks, and remove those that are named.

    A new node needs etcd's unit and certificates, or kubeadm alone; see `quorate page scale`.
    """

    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return change_members(typed, "scale", remove or [])


def change_members(typed: RollingCommand, runbook: str, remove: list[str]) -> int:
    from quorate.rolling.membership_gates import DISK_GATE, MEMBERSHIP_GATES

    gates, names = (*(row[0] for row in MEMBERSHIP_GATES), DISK_GATE), tuple(dict.fromkeys(remove))
    return typed.run(runbook, gates, lambda request: replace(request, remove=names), update_inventory)


def update_inventory(plan: "Plan", result: "RestoreResult", here: CliContext) -> "RestoreResult":
    """Take the removed members out of the inventory: a restore would bring them back."""
    from activities.adapters.credential_files import LocalCredentialFiles
    from quorate.inventory.member_removal import remove_members
    from quorate.runbooks.scale import REMOVE_STEP

    settings, cluster, files = here.read(), plan.chosen.cluster, LocalCredentialFiles()
    removed = {step.member for step in plan.chosen.steps if step.verb == REMOVE_STEP.verb}
    if names := [each.name for each in settings.cluster(cluster).members if each.name in removed]:
        path, listed = str(settings.path), ", ".join(names)
        try:
            files.replace({path: remove_members(files.read(path).decode(), cluster, names).encode()}, plan.operation)
            note = f"{path} no longer lists {listed}; the former file is {path}.before-{plan.operation}"
        except (QuorateError, UnicodeError) as error:
            note = f"delete {listed} from {path} by hand, since Quorate could not: {error}"
        result = replace(result, findings=(*result.findings, note))
    return advise_daemon_restart(plan, result, here)
