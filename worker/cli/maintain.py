"""`quorate maintain`: free space in the databases of a cluster, one member after another."""

from typing import TYPE_CHECKING

import typer

from worker.cli.follow import HOUR
from worker.cli.options import ActorOption, ClusterName, OutputForm, OutputOption, WaitTimeoutOption
from worker.cli.plan import OverrideGateOption, ReasonOption, check_gates
from worker.cli.planned_command import (
    BreakGlassOption,
    ConfirmOption,
    IncidentOption,
    build_cluster_request,
    check_break_glass,
    format_inspect_command,
    run_planned_command,
)

if TYPE_CHECKING:
    from quorate.engine.operation import RestoreRequest
    from worker.inventory_file import Settings

VERB = "maintain"


def maintain(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    confirm: ConfirmOption = "",
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    break_glass: BreakGlassOption = False,
    incident: IncidentOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Free space in etcd, also when it refuses every write (alarm NOSPACE).

    Backs up, removes old revisions and defragments one member after another. The others serve meanwhile. Exit 3: the
    data itself fills the quota.
    """
    return run_planned_command(
        ctx,
        VERB,
        cluster,
        confirm=confirm,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: build_maintain_request(
            settings, cluster, override_gate or [], reason, who, check_break_glass(break_glass, incident, reason)
        ),
        after_refusal=format_inspect_command,
    )


def build_maintain_request(
    settings: "Settings", cluster: str, gates: list[str], reason: str, who: str, incident: str
) -> "RestoreRequest":
    """Build the request with that of the first step, the backup. BadInput for an unknown gate."""
    from dataclasses import replace

    from quorate.backup.request import build_backup_request
    from quorate.rolling.maintain_gates import MAINTAIN_GATE_IDS

    request = build_cluster_request(settings, VERB, cluster, who)
    check_gates(gates, MAINTAIN_GATE_IDS, reason)
    return replace(
        request,
        overrides=tuple(dict.fromkeys(gates)),
        reason=reason,
        incident=incident,
        backup=build_backup_request(settings.inventory, cluster, "", request.actor),
    )
