"""`quorate restore`: show the plan, ask for confirmation, start the restore, wait for its end."""

from dataclasses import replace
from typing import TYPE_CHECKING

import typer

from worker.cli.follow import HOUR
from worker.cli.options import (
    ActorOption,
    CliContext,
    ClusterName,
    OutputForm,
    OutputOption,
    StoreName,
    WaitTimeoutOption,
)
from worker.cli.plan import (
    SOURCE_PARAMETERS,
    START_PARAMETERS,
    FromKeptOption,
    FromMemberOption,
    OverrideGateOption,
    PoweredOffOption,
    ReasonOption,
    SnapshotOption,
    WithoutOption,
    build_restore_request,
    list_source_options,
)
from worker.cli.planned_command import (
    BreakGlassOption,
    ConfirmOption,
    IncidentOption,
    check_break_glass,
    format_inspect_command,
    run_planned_command,
)

if TYPE_CHECKING:
    from quorate.engine.operation import RestoreRequest
    from quorate.engine.plan import Plan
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
    """Restore a cluster. Live data is kept; a failure before etcd starts undoes everything."""

    def build_request(settings: "Settings") -> "RestoreRequest":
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
        wait_timeout=wait_timeout,
        output=output,
        request=build_request,
        after_refusal=advise_after_refused_restore,
        store=store,
    )


def advise_after_refused_restore(plan: "Plan", here: CliContext) -> str:
    """Return the command that shows the refusals again, or the diagnosis if another cluster has begun to serve."""
    if any(gate.id == "impostor" for gate in plan.refusals):
        return f"{format_inspect_command(plan, here)}  # the serving members are not the original cluster"
    options = (*SOURCE_PARAMETERS, *START_PARAMETERS)
    return here.command(here.typed(*list_source_options(plan), verb="plan restore", without=options))
