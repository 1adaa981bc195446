"""`quorate plan`: show what a restore or a replacement would do and lose; change nothing."""

from typing import Annotated

import typer

from quorate.common.advice import advise
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.operation_options import (
    SOURCE_PARAMETERS,
    OddOneOutOption,
    OverrideGateOption,
    ReasonOption,
    ReplacedMemberArgument,
    RestoreFlags,
    add_restore_flags,
    is_source_named,
    select_replaced_member,
)
from worker.cli.common.options import ClusterName, OutputOption, StoreName
from worker.cli.common.output import OutputForm
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import REFUSED_EXIT
from worker.service.inputs import Requester
lazy from quorate.common.advice import Advice
lazy from quorate.engine.options import ReplacementOptions
lazy from quorate.engine.plan import Plan
lazy from worker.cli.common.sudo_consent import advise_consent
lazy from worker.cli.views.plan import render_plan
lazy from worker.service.json.plans import ReplacementPlanAnswer, RestorePlanAnswer, build_plan_answer
lazy from worker.service.operations.plan_and_run import make_plan
lazy from worker.service.operations.plans import (
    NextCommand,
    choose_next_command,
    choose_source_options,
    get_replaced_member,
    use_other_store,
)
lazy from worker.service.operations.requests import build_request

PlanOnlyOption = Annotated[
    bool, typer.Option("--dry-run", help="This option has no effect, because this command never changes anything.")
]

app = typer.Typer(
    help="Show what a restore or a replacement would do.\n\nOther commands show their plan with --dry-run.",
    no_args_is_help=True,
    rich_markup_mode=None,
)


@app.callback()
def describe_plan_group() -> None:
    """Show what a restore or a replacement would do."""


@app.command()
@add_restore_flags(before={"powered_off": ("override_gate", "reason")})
def restore(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    flags: RestoreFlags,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    store: StoreName = "",
    dry_run: PlanOnlyOption = False,  # noqa: ARG001 - a plan is always a dry run
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Show what a restore would do and what it would lose.

    The plan has the steps on each host and the gates that refuse. Nothing is changed. The exit code is 4 if a gate
    refuses.

    `quorate restore CLUSTER --dry-run` shows the same plan. Use that form to try the very command that you will run,
    with options such as --confirm.
    """
    cli = get_cli_context(ctx, output)
    requester = Requester(overrides=tuple(override_gate or ()), reason=reason)
    with cli.open_answer(RestorePlanAnswer, after_refusal=advise("page", "restore")):
        wiring = cli.build_wiring()
        options = flags.read_options(cli, cluster)
        request = build_request(wiring.settings, "restore", cluster, requester, options, store=store)
        with advise_consent(cli.rebuild_command(verb="restore", without=("dry_run", "output"))):
            plan = use_other_store(make_plan(wiring, "restore", request), store)
    source = choose_source_options(plan, is_source_named=is_source_named(ctx))
    real_command = cli.rebuild_command(*source, verb="restore", without=(*SOURCE_PARAMETERS, "dry_run", "output"))
    cli.print_answer(
        build_plan_answer(plan, RestorePlanAnswer), lambda: render_plan_and_next(cli, plan, real_command)
    )
    return REFUSED_EXIT if plan.refusals else 0


@app.command()
def replace_member(
    ctx: typer.Context,
    cluster: ClusterName,
    member: ReplacedMemberArgument = "",
    *,
    odd_one_out: OddOneOutOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    dry_run: PlanOnlyOption = False,  # noqa: ARG001 - a plan is always a dry run
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Show how a member would be replaced.

    The plan has the steps, the quorum during each of them, and the gates that refuse. Nothing is changed. The exit
    code is 4 if a gate refuses.

    `quorate replace-member CLUSTER MEMBER --dry-run` shows the same plan. Use that form to try the very command that
    you will run, with options such as --confirm.
    """
    cli, runbook = get_cli_context(ctx, output), "replace-member"
    requester = Requester(overrides=tuple(override_gate or ()), reason=reason)
    with cli.open_answer(ReplacementPlanAnswer, after_refusal=advise("page", runbook)):
        wiring = cli.build_wiring()
        options = ReplacementOptions(select_replaced_member(member, odd_one_out=odd_one_out))
        real_command = cli.rebuild_command(verb=runbook, without=("dry_run", "output"))
        with advise_consent(real_command):
            plan = make_plan(wiring, runbook, build_request(wiring.settings, runbook, cluster, requester, options))
    answer = build_plan_answer(
        plan, ReplacementPlanAnswer, member=get_replaced_member(plan), quorum=plan.quorum, afterwards=plan.afterwards
    )
    cli.print_answer(answer, lambda: render_plan_and_next(cli, plan, real_command))
    return REFUSED_EXIT if plan.refusals else 0


def render_plan_and_next(cli: CliContext, plan: Plan, real_command: Advice) -> str:
    """Render the plan, and then the command that carries it out, or the one that follows its refusal."""
    next_command = choose_next_command(plan, cli.rebuild_command()) if plan.refusals else NextCommand(real_command)
    return f"{render_plan(plan, cli.style)}\n\n{format_next(next_command.format_line(cli.format_advice))}"
