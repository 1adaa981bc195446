"""`quorate preflight`: measure whether disks and network are fast enough for etcd."""

from typing import Annotated

import typer

from worker.cli.common import options
from worker.cli.common.context import get_cli_context
from worker.cli.common.operation_options import DryRunOption, OverrideGateOption, ReasonOption, end_dry_run
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, parse_duration_option
lazy from worker.cli.views.maintenance import render_figures, render_preflight_plan
lazy from worker.service.preflight import PreflightAnswer, check_overrides, plan_preflight, run_preflight

MembersArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[MEMBER]...",
        help="Measure only these members. The default is all members.",
        show_default=False,
        autocompletion=options.complete_members,
    ),
]
HostOption = Annotated[
    list[str] | None,
    typer.Option(
        "--host",
        metavar="HOST",
        help="Measure this machine, which is not in the inventory yet. Repeat the option for each machine.",
    ),
]
DurationOption = Annotated[
    str, typer.Option("--duration", metavar="DURATION", help="Measure the disks for this long.")
]
LoadOption = Annotated[
    bool, typer.Option("--load", help="Write 150 keys a second to the cluster during the measurement.")
]


def preflight(
    ctx: typer.Context,
    cluster: ClusterName,
    members: MembersArgument = None,
    *,
    host: HostOption = None,
    duration: DurationOption = "60s",
    load: LoadOption = False,
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Measure whether disks and network are fast enough.

    Run it before you add a node, and when etcd is slow. The command needs no daemon and leaves nothing behind. The
    exit code is 3 if a figure is not good or is unknown.

    To check that a backup and a restore would work, use `quorate doctor`.
    """
    cli, overrides = get_cli_context(ctx, output), override_gate or ()
    with cli.open_answer(PreflightAnswer) as answer:
        check_overrides(overrides, reason)
        wiring = cli.build_wiring(begins_operation=True)
        duration_s = parse_duration_option(duration)
        plan = plan_preflight(
            wiring,
            cluster,
            members=members or (),
            hosts=host or (),
            duration_s=duration_s,
            load=load,
            overrides=overrides,
        )
        cli.show_text(lambda: render_preflight_plan(plan, get_colours()))
        if dry_run:
            answer.cluster = cluster
            return end_dry_run(cli, answer, {"duration_s": plan.duration_s, "actions": list(plan.describe())})
        run_preflight(wiring, plan, answer, actor=get_actor(actor_option), reason=reason)
    cli.print_answer(answer, lambda: render_figures(answer, get_colours()))
    return FINDINGS if answer.findings else 0
