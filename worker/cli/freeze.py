"""`quorate freeze` and `quorate thaw`: stop etcd and the control plane of a cluster, and start them again."""

from typing import TYPE_CHECKING

import typer

from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import (
    ConfirmOption,
    build_cluster_request,
    run_planned_command,
)
from worker.cli.plan import OverrideGateOption, ReasonOption, advise_inspection, check_gates

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest
    from worker.inventory_file import Settings


def freeze(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Stop etcd and the control plane on every node.

    They cannot start again until you run `quorate thaw`. This limits the damage while you investigate.
    """
    return run_planned_command(
        ctx,
        "freeze",
        cluster,
        confirm=confirm,
        dry_run=dry_run,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: build_freeze_request(settings, cluster, override_gate or [], reason, who),
        after_refusal=advise_inspection,
    )


def thaw(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Start a frozen cluster again.

    Only the processes that ran before `quorate freeze` are started.
    """
    return run_planned_command(
        ctx,
        "thaw",
        cluster,
        confirm=confirm,
        dry_run=dry_run,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: build_cluster_request(settings, "thaw", cluster, who),
        after_refusal=advise_inspection,
    )


def build_freeze_request(
    settings: "Settings", cluster: str, gates: list[str], reason: str, who: str
) -> "OperationRequest":
    """Build the request. BadInput for a gate that a freeze does not have, or an override without a reason."""
    from dataclasses import replace

    from quorate.runbooks.freeze import FREEZE_GATES

    request = build_cluster_request(settings, "freeze", cluster, who)
    check_gates(gates, FREEZE_GATES, reason)
    return replace(request, overrides=tuple(dict.fromkeys(gates)), reason=reason)
