"""`quorate adopt`: take over an operation that is recorded only on the nodes."""

from typing import TYPE_CHECKING, Any

import typer

from quorate.text.step_titles import reword_step_title
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_text
from worker.cli.common.planned_command import has_free_daemon
from worker.cli.plan import plan_json
from worker.cli.views.plan import render_plan
from worker.cli.views.results import print_result
from worker.service.inputs import get_actor, parse_duration_option

if TYPE_CHECKING:
    from quorate.engine.operation import AdoptedOperation


def adopt(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Take over an operation whose daemon is lost.

    Quorate reads the operation from the nodes that it has claimed, and holds it where it stopped. Then run `quorate
    retry`, `quorate rollback` or `quorate abort`.
    """
    from quorate.backup.request import build_backup_request
    from quorate.engine.operation import OperationRequest
    from quorate.runbooks.adopt import find_adoption_point
    from worker.runtime.operations_client import build_no_daemon_error

    here = cli_context(ctx)
    fields: dict[str, Any] = {}
    with json_errors(here, output, fields, runbook="restore"):
        wiring = here.wiring()
        settings = wiring.settings
        if not has_free_daemon(settings, cluster) and not dry_run:
            raise build_no_daemon_error(settings)
        found = find_adoption_point(wiring.remains.found(cluster, settings.cluster(cluster)), cluster)
        operation = fields["operation"] = found.plan.operation
        if dry_run:
            return show_adoption(here, output, found)
        if output is OutputForm.TABLE:
            print_text(
                f"{operation} is at {format_stopped_step(found)}; only this adoption can continue it from now on"
            )
        request = OperationRequest(
            operation=operation,
            cluster=cluster,
            settings=settings.cluster(cluster),
            store=found.plan.chosen.store,
            snapshot=found.plan.snapshot.id,
            actor=get_actor(who),
            adopted=found,
            backup=build_backup_request(settings.inventory, cluster, "", get_actor(who)),  # if it has yet to take one
        )
        result = OperationFollower(here, output, parse_duration_option(wait_timeout), fields).begin(
            settings, found.plan.chosen.runbook, request
        )
    return print_result(result, here, output)


def show_adoption(here: CliContext, output: OutputForm, found: "AdoptedOperation") -> int:
    """Show the plan that the nodes have kept, and the step at which an adoption would hold it."""
    operation = found.plan.operation
    if output is OutputForm.TABLE:
        print_text(render_plan(found.plan, here))
        print_text(f"\n{operation} is at {format_stopped_step(found)}. An adoption holds it there, and you decide.")
    plan = {**plan_json(found.plan, here), "step": found.step, "undoing": found.undoing}
    return end_dry_run(here, output, {"operation": operation}, plan)


def format_stopped_step(found: "AdoptedOperation") -> str:
    step = found.plan.at(found.step)
    named = f"step {step.key} ({reword_step_title(step.title)})"
    return f"the undo of {named}" if found.undoing else named
