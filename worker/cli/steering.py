"""The commands that follow and steer one operation: watch it, resolve its hold, cancel, adopt or accept it."""

from collections.abc import Sequence
from typing import Annotated
lazy import asyncio

import typer

from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.operation_options import OVERRIDE_PARAMETERS, SharedOptions, add_shared_options, end_dry_run
from worker.cli.common.operation_query import run_steering_command, send_to_operation
from worker.cli.common.options import ActorOption, ClusterName, OperationId, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_text, print_warning
from worker.service.answer import Answer
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.results import ChangeAnswer, HeldChangeAnswer
lazy from quorate.engine.operation import AdoptedOperation
lazy from worker.cli.views.plan import format_stopped_step, render_plan
lazy from worker.service.json.plans import AdoptedPlanAnswer, build_plan_answer
lazy from worker.service.operations import plan_and_run
lazy from worker.service.operations.operations_list import find_latest_operation, read_final_result
lazy from worker.service.operations.steering import accept_regressions
lazy from worker.service.records.record_lookup import LATEST_OPERATION

# These commands learn the runbook of an operation only from its result. After an earlier error, their released JSON
# has the empty fields of this runbook.
ASSUMED_RUNBOOK = "restore"


def retry(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Run the failed step of a held operation again.

    Remove the cause of the failure first. If you cannot remove it, and the operation can do without the step, use
    `quorate skip`.
    """
    return run_steering_command(
        get_cli_context(ctx, output),
        operation,
        lambda control: control.resolve_hold("retry", get_actor(actor_option)),
    )


def skip(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Skip the failed step of a held operation.

    Quorate refuses this if a later step depends on that step.

    If you can remove the cause of the failure, do that and use `quorate retry`.
    """
    return run_steering_command(
        get_cli_context(ctx, output), operation, lambda control: control.resolve_hold("skip", get_actor(actor_option))
    )


def rollback(
    ctx: typer.Context,
    operation: OperationId,
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Undo a held operation.

    The cluster returns to its state before the operation. The plan marks the step from which no rollback is possible.
    A restore can be rolled back as long as no client was admitted or has written, and the restored data is kept on
    the nodes. After a successful rollback, the exit code is 9.

    If the operation still runs, use `quorate cancel`. To end a held operation and leave the nodes as they are, use
    `quorate abort`. To take back a wrong change of objects or keys, use `quorate revert`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(HeldChangeAnswer, runbook=ASSUMED_RUNBOOK, operation=operation):
        settings, timeout_s = cli.open_settings(), parse_duration_option(wait_timeout)
        send_to_operation(
            settings, operation, lambda control: control.resolve_hold("rollback", get_actor(actor_option))
        )
        result = OperationFollower(cli, timeout_s).follow_operation(settings, operation)
    return print_result(result, cli)


def abort(
    ctx: typer.Context,
    operation: OperationId,
    *,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """End a held operation without undoing it.

    Nothing more is changed. Processes that the operation has barred stay barred, and its claims stay on the nodes.
    The exit code is 10.

    To undo the held operation, use `quorate rollback`. If the operation still runs or waits for approval, use
    `quorate cancel`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(HeldChangeAnswer, runbook=ASSUMED_RUNBOOK, operation=operation):
        result = send_to_operation(
            cli.open_settings(), operation, lambda control: control.abort(get_actor(actor_option))
        )
    return print_result(result, cli)


CancelReasonOption = Annotated[
    str,
    typer.Option(
        "--reason", metavar="TEXT", help="Say why. The requester, the audit trail and the report get this text."
    ),
]


def cancel(
    ctx: typer.Context,
    operation: OperationId,
    *,
    reason: CancelReasonOption = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Stop a running operation and undo it.

    The running step ends first. From the point of no return on, Quorate refuses this command. In a restore, that
    point is the start of etcd. A proof by a restore stops at once, and its files in the sandbox are removed.

    If the operation is held after a failed step, use `quorate rollback` to undo it, or `quorate abort` to end it
    without an undo.
    """
    return run_steering_command(
        get_cli_context(ctx, output),
        operation,
        lambda control: control.cancel(get_actor(actor_option), reason=reason),
    )


WatchedOperation = Annotated[
    str,
    typer.Argument(
        metavar="[OPERATION]",
        help="Follow this operation. The default is the running operation, or the newest if none runs.",
    ),
]


def watch(
    ctx: typer.Context,
    operation: WatchedOperation = "",
    *,
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Follow an operation until it ends.

    Ctrl-C ends only the display, and the operation continues. The exit code is that of the operation.
    """
    cli = get_cli_context(ctx, output)
    settings = cli.open_settings()
    with cli.open_answer(ChangeAnswer, runbook=ASSUMED_RUNBOOK, operation=operation or None) as answer:
        if operation in {"", LATEST_OPERATION}:
            operation = answer.operation = asyncio.run(find_latest_operation(settings, print_warning))
        result = asyncio.run(read_final_result(settings, operation))
        if result is None:
            follower = OperationFollower(cli, parse_duration_option(wait_timeout))
            result = follower.follow_operation(settings, operation)
    return print_result(result, cli)


@add_shared_options(without=("confirm", *OVERRIDE_PARAMETERS))
def adopt(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Take over an operation whose daemon is lost.

    Quorate reads the operation from the nodes that it has claimed, and holds it where it stopped. Then run `quorate
    retry`, `quorate rollback` or `quorate abort`.

    If the operation only waits for a second person, use `quorate approve`. To end the findings about an operation
    that has ended, use `quorate accept`.
    """
    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(HeldChangeAnswer, runbook=ASSUMED_RUNBOOK) as answer:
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
    operation = adopted.plan.operation
    if not cli.is_json:
        print_text(render_plan(adopted.plan, cli.style))
        print_text(f"\n{operation} is at {format_stopped_step(adopted)}. An adoption holds it there, and you decide.")
    plan = build_plan_answer(adopted.plan, AdoptedPlanAnswer, step=adopted.step, undoing=adopted.undoing)
    return end_dry_run(cli, HeldChangeAnswer.build_empty(operation=operation), plan)


class Acceptance(Answer, heading="quorate accept"):
    operation: str
    accepted: Sequence[str] = ()
    """The messages of the findings that you have accepted."""


def accept(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Accept what an operation has made worse.

    Quorate then stops reporting it as a finding. The record of the operation stays as it is. This also ends the
    finding about data on a node that the operation has removed.

    To let a plan run that waits for a second person, use `quorate approve`. To take over an operation whose daemon is
    lost, use `quorate adopt`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(Acceptance, operation=operation) as answer:
        answer.accepted = accept_regressions(cli.open_settings(), operation)
    cli.print_answer(answer, lambda: "\n".join(f"accepted  {each}" for each in answer.accepted))
    return 0
