"""What the commands of work on one member after another share: their options, and the request made of them."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import typer

from quorate.runbooks import get_runbook
from worker.cli.common.context import CliContext
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import (
    build_cluster_request,
    check_break_glass,
    run_planned_command,
)
from worker.cli.plan import check_gates, format_inspect_command

if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.engine.operation import OperationRequest
    from quorate.engine.plan import Plan
    from worker.inventory_file import Settings

ILL_CLUSTER_GATES = frozenset(
    {
        "no-quorum",
        "mixed-ids",
        "impostor",
        "corrupt",
        "members-differ",
        "learner",
        "member-down",
        "nospace",
    }
)


@dataclass(frozen=True, slots=True)
class RollingCommand:
    """One typed command."""

    ctx: typer.Context
    cluster: str
    confirm: str
    dry_run: bool
    overrides: list[str] | None
    reason: str
    break_glass: bool
    incident: str
    wait_timeout: str
    who: str
    output: OutputForm

    def run(
        self, runbook: str, complete: "Callable[[OperationRequest], OperationRequest]" = lambda request: request
    ) -> int:
        """Plan and run. `complete` adds the command's own arguments to the request."""
        return run_planned_command(
            self.ctx,
            runbook,
            self.cluster,
            confirm=self.confirm,
            wait_timeout=self.wait_timeout,
            output=self.output,
            request=lambda settings: complete(self.build_request(settings, runbook)),
            after_refusal=advise_after_refusal,
            dry_run=self.dry_run,
        )

    def build_request(self, settings: "Settings", runbook: str) -> "OperationRequest":
        from quorate.backup.request import build_backup_request

        request = build_cluster_request(settings, runbook, self.cluster, self.who)
        check_gates(self.overrides or (), get_runbook(runbook).gates, self.reason)
        return replace(
            request,
            overrides=tuple(dict.fromkeys(self.overrides or ())),
            reason=self.reason,
            incident=check_break_glass(self.break_glass, self.incident, self.reason),
            backup=build_backup_request(settings.inventory, self.cluster, "", request.actor),
        )


def advise_after_refusal(plan: "Plan", here: CliContext) -> str:
    """Name the diagnosis if the cluster is ill, else the page that says what to do about the first gate."""
    gates = [gate.id for gate in plan.refusals]
    if ILL_CLUSTER_GATES & set(gates):
        return f"{format_inspect_command(plan, here)}  # mend the cluster first"
    if "node-unreachable" in gates:
        return f"{here.format_advice(f'quorate doctor {plan.chosen.cluster}')}  # shows why a node does not answer"
    return f"quorate page {gates[0]}  # says what to do"


def name_member(request: "OperationRequest", member: str) -> "OperationRequest":
    """Add the member to the request; BadInput if the inventory has none of this name."""
    return replace(request, member=request.settings.member(member, request.cluster).name)
