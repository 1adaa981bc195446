"""`quorate replace-member`, and its plan: replace one member while the cluster serves."""

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.common.planned_command import (
    BreakGlassOption,
    ConfirmOption,
    IncidentOption,
    build_cluster_request,
    check_break_glass,
    run_planned_command,
)
from worker.cli.plan import (
    OverrideGateOption,
    PlanOnlyOption,
    ReasonOption,
    check_gates,
    check_member_name,
    choose_next_command,
)
from worker.cli.plan import plan_json as plan_object
from worker.cli.views.plan import format_way_forward, get_replaced_member, render_plan
from worker.service.exit_codes import REFUSED_EXIT

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest
    from worker.inventory_file import Settings

VERB = "replace-member"
PLAN_FIELDS = ("cluster", "member", "digest", "refusals", "overrides", "steps", "losses", "quorum", "afterwards")

MemberArgument = Annotated[
    str,
    typer.Argument(
        metavar="[MEMBER]",
        help="This is the member to replace. Leave it out if you use --odd-one-out.",
        show_default=False,
        autocompletion=completion.complete_members,
    ),
]
OddOneOutOption = Annotated[
    bool,
    typer.Option("--odd-one-out", help="Replace the member whose data has another hash than that of the majority."),
]


def replace_member(
    ctx: typer.Context,
    cluster: ClusterName,
    member: MemberArgument = "",
    *,
    odd_one_out: OddOneOutOption = False,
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
    """Replace one member while the others keep serving.

    The member is removed, joins again as a learner, copies the data from the others, and gets its vote back.
    """
    return run_planned_command(
        ctx,
        VERB,
        cluster,
        confirm=confirm,
        dry_run=dry_run,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: replace(
            build_replace_request(settings, cluster, member, odd_one_out, override_gate or [], reason, who),
            incident=check_break_glass(break_glass, incident, reason),
        ),
        after_refusal=format_way_forward,
    )


def show_replace_plan(
    ctx: typer.Context,
    cluster: ClusterName,
    member: MemberArgument = "",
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
    """
    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(PLAN_FIELDS), after_refusal=f"quorate page {VERB}"):
        wiring = here.wiring()
        request = build_replace_request(
            wiring.settings, cluster, member, odd_one_out, override_gate or [], reason, ""
        )
        plan = wiring.planning.replace_member(request)
    if output is OutputForm.JSON:
        more = {"member": get_replaced_member(plan), "quorum": list(plan.quorum), "afterwards": list(plan.afterwards)}
        print_json({**plan_object(plan, here), **more})
    else:
        print_text(render_plan(plan, here))
        if plan.refusals:
            print_text(f"\nnext: {choose_next_command(plan, here, format_way_forward)}")
        else:
            print_text(f"\nnext: {here.format_advice(here.typed(verb=VERB, without=('dry_run', 'output')))}")
    return REFUSED_EXIT if plan.refusals else 0


def build_replace_request(
    settings: "Settings", cluster: str, member: str, odd_one_out: bool, gates: list[str], reason: str, who: str
) -> "OperationRequest":
    """Build the request. BadInput for an unknown gate or member, or an override without a reason."""
    from quorate.restore.replace_gates import REPLACE_GATE_IDS

    if bool(member) == odd_one_out:
        raise BadInput("select the member with its name or with --odd-one-out, not both")
    request = build_cluster_request(settings, VERB, cluster, who)
    check_gates(gates, REPLACE_GATE_IDS, reason)
    check_member_name(settings, cluster, member)
    return replace(request, overrides=tuple(dict.fromkeys(gates)), reason=reason, member=member)
