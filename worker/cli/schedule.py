"""`quorate schedule`: list, pause, resume and start scheduled backups, drills and maintenance."""

from typing import Annotated
lazy import asyncio

import typer

from quorate.common.advice import advise
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.options import ActorOption, ClusterName, OptionalCluster, OutputOption
from worker.cli.common.output import OutputForm, print_warning
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
lazy from worker.cli.views.schedules import render_schedule_runs, render_schedules, render_triggered_run
lazy from worker.service.json.schedules import (
    HistoryAnswer,
    ScheduleList,
    TriggeredRunAnswer,
    build_run_answer,
    build_schedule_list,
)
lazy from worker.service.schedules.schedule_actions import (
    ScheduleName,
    ScheduleSwitch,
    SwitchAnswer,
    list_schedule_runs,
    list_schedules,
    switch_schedule,
    trigger_schedule,
)

RUNS_LISTED = 20

app = typer.Typer(
    help="Show and steer scheduled runs.\n\nThe daemon starts backups, drills and maintenance on the "
    "schedules of the inventory.",
    no_args_is_help=True,
    rich_markup_mode=None,
)

PauseReasonOption = Annotated[
    str,
    typer.Option(
        "--reason",
        metavar="TEXT",
        help="Say why you pause the schedule. The reason is shown with the schedule, and recorded.",
    ),
]
DrillOption = Annotated[
    str,
    typer.Option(
        "--drill", metavar="SCENARIO", help="Use the schedule of this drill instead of that of the backups."
    ),
]
MaintenanceOption = Annotated[
    bool, typer.Option("--maintenance", help="Use the schedule of the maintenance instead of that of the backups.")
]
LimitOption = Annotated[
    int, typer.Option("--limit", metavar="N", min=1, max=500, help="Show only this many of the newest runs.")
]


@app.command()
def ls(ctx: typer.Context, cluster: OptionalCluster = "", output: OutputOption = OutputForm.TABLE) -> int:
    """List the schedules with their next and last runs.

    The list also shows what is paused, and why. The exit code is 3 if there are findings.
    """
    cli = get_cli_context(ctx, output)
    settings = cli.open_settings()
    if cluster:
        settings.get_cluster(cluster)
    with cli.open_answer(ScheduleList):
        entries = asyncio.run(list_schedules(settings, cluster, print_warning))
    cli.print_answer(build_schedule_list(entries), lambda: render_schedules(entries, cli.style))
    return FINDINGS if any(each.findings for each in entries) else 0


@app.command("run-now")
def run_now(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Start a scheduled run now.

    This also works while the schedule is paused. To take a backup in your own name, use `quorate backup`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(TriggeredRunAnswer, cluster=cluster) as answer:
        trigger = asyncio.run(
            trigger_schedule(cli.open_settings(), ScheduleName(cluster, drill, maintenance), print_warning)
        )
    answer.update(**vars(build_run_answer(trigger.run)), schedule=trigger.schedule_id, next=trigger.advice)
    cli.print_answer(answer, lambda: render_triggered_run(answer, cli.format_advice))
    return FINDINGS if trigger.run.outcome == "skipped" else 0


@app.command()
def pause(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    reason: PauseReasonOption,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Pause a schedule until you resume it.

    The pause lasts through a restart of the daemon and through changes of the inventory. Your name and your reason
    are recorded.
    """
    switch = ScheduleSwitch("pause", get_actor(actor_option), reason)
    return run_switch(get_cli_context(ctx, output), ScheduleName(cluster, drill, maintenance), switch)


@app.command()
def resume(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Resume a paused schedule.

    The next run starts at the next scheduled time. Missed runs are not repeated.
    """
    name = ScheduleName(cluster, drill, maintenance)
    return run_switch(get_cli_context(ctx, output), name, ScheduleSwitch("resume", get_actor(actor_option)))


@app.command()
def history(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    limit: LimitOption = RUNS_LISTED,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the past runs of a schedule with their results.

    The newest run is first. The list goes back as far as the Temporal server keeps the runs.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(HistoryAnswer, cluster=cluster):
        settings = cli.open_settings()
        schedule_id = ScheduleName(cluster, drill, maintenance).build_id(settings)
        runs = asyncio.run(list_schedule_runs(settings, schedule_id, limit, print_warning))
    answer = HistoryAnswer(cluster=cluster, schedule=schedule_id, runs=[build_run_answer(each) for each in runs])
    cli.print_answer(answer, lambda: render_schedule_runs(answer.runs, cli.style.paint))
    return 0


def run_switch(cli: CliContext, name: ScheduleName, switch: ScheduleSwitch) -> int:
    with cli.open_answer(SwitchAnswer, cluster=name.cluster) as answer:
        asyncio.run(switch_schedule(cli.build_wiring(), name, switch, answer, print_warning))
    audit_command = cli.format_advice(advise("audit show", answer.operation))
    cli.print_answer(answer, lambda: f"{answer.cluster}: {answer.note}\n  on record  {audit_command}")
    return 0
