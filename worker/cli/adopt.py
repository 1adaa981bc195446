"""`quorate adopt`: take over an operation that is recorded only on the nodes."""

import asyncio
from typing import TYPE_CHECKING

import typer

from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.dry_run import end_dry_run
from worker.cli.common.follow import OperationFollower, print_result
from worker.cli.common.operation_options import OVERRIDE_PARAMETERS, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName
from worker.cli.common.output import print_text
from worker.service.inputs import parse_duration_option
from worker.service.json.results import HeldChangeAnswer

if TYPE_CHECKING:
    from quorate.engine.operation import AdoptedOperation


@add_shared_options(without=("confirm", *OVERRIDE_PARAMETERS))
def adopt(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Take over an operation whose daemon is lost.

    Quorate reads the operation from the nodes that it has claimed, and holds it where it stopped. Then run `quorate
    retry`, `quorate rollback` or `quorate abort`.

    If the operation only waits for a second person, use `quorate approve`. To end the findings about an operation
    that has ended, use `quorate accept`.
    """
    from worker.cli.views.plan import format_stopped_step
    from worker.service.operations import plan_and_run

    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(HeldChangeAnswer, runbook="restore") as answer:
        wiring = cli.build_wiring()
        settings = wiring.settings
        has_daemon = asyncio.run(plan_and_run.has_free_daemon(settings, cluster))
        if not shared.dry_run:
            plan_and_run.check_daemon_runs(settings, has_daemon=has_daemon)
        adopted = plan_and_run.find_adoptable_operation(wiring, cluster)
        operation = answer.operation = adopted.plan.operation
        if shared.dry_run:
            return show_adoption(cli, adopted)
        cli.show_text(
            lambda: (
                f"{operation} is at {format_stopped_step(adopted)}; only this adoption can continue it from now on"
            )
        )
        follower = OperationFollower(cli, parse_duration_option(shared.wait_timeout))
        result = follower.run_waiting_service(
            operation,
            lambda waiting: plan_and_run.adopt_operation(settings, cluster, adopted, shared.actor_option, waiting),
        )
    return print_result(result, cli)


def show_adoption(cli: CliContext, adopted: AdoptedOperation) -> int:
    """Show the plan that the nodes have kept, and the step at which an adoption would hold it."""
    from worker.cli.views.plan import format_stopped_step, render_plan
    from worker.service.json.plans import AdoptedPlanAnswer, build_plan_answer

    operation = adopted.plan.operation
    if not cli.is_json:
        print_text(render_plan(adopted.plan, cli.style))
        print_text(f"\n{operation} is at {format_stopped_step(adopted)}. An adoption holds it there, and you decide.")
    plan = build_plan_answer(adopted.plan, AdoptedPlanAnswer, step=adopted.step, undoing=adopted.undoing)
    return end_dry_run(cli, HeldChangeAnswer.build_empty(operation=operation), plan)
