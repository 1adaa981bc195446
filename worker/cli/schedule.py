"""`quorate schedule`: list, pause, resume and start scheduled backups, drills and maintenance."""

import asyncio
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.advice import advise
from worker.cli.common.context import CliContext, get_cli_context, json_errors
from worker.cli.common.options import (
    ActorOption,
    ClusterName,
    OptionalCluster,
    OutputOption,
)
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor

if TYPE_CHECKING:
    from worker.service.schedules.schedule_actions import ScheduleName, ScheduleSwitch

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
    from worker.cli.views.schedules import render_schedules
    from worker.service.json.schedules import schedule_list_json
    from worker.service.schedules.schedule_actions import list_schedules

    cli = get_cli_context(ctx)
    settings = cli.open_settings()
    if cluster:
        settings.get_cluster(cluster)
    with json_errors(cli, output, schedule_list_json(())):
        entries = asyncio.run(list_schedules(settings, cluster, print_warning))
    if output is OutputForm.JSON:
        print_json(schedule_list_json(entries))
    else:
        print_text(render_schedules(entries, cli.style))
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
    from worker.cli.views.schedules import render_triggered_run
    from worker.service.json.schedules import RUN_FIELDS, triggered_run_json
    from worker.service.schedules.schedule_actions import ScheduleName, trigger_schedule

    cli = get_cli_context(ctx)
    with json_errors(cli, output, {**dict.fromkeys(RUN_FIELDS), "cluster": cluster}):
        trigger = asyncio.run(
            trigger_schedule(cli.open_settings(), ScheduleName(cluster, drill, maintenance), print_warning)
        )
    if output is OutputForm.JSON:
        print_json(triggered_run_json(cluster, trigger, cli.format_advice))
    else:
        print_text(render_triggered_run(trigger, cli.format_advice))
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
    from worker.service.schedules.schedule_actions import ScheduleName, ScheduleSwitch

    switch = ScheduleSwitch("pause", get_actor(actor_option), reason)
    return run_switch(get_cli_context(ctx), ScheduleName(cluster, drill, maintenance), switch, output)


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
    from worker.service.schedules.schedule_actions import ScheduleName, ScheduleSwitch

    name = ScheduleName(cluster, drill, maintenance)
    return run_switch(get_cli_context(ctx), name, ScheduleSwitch("resume", get_actor(actor_option)), output)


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
    from worker.cli.views.schedules import render_schedule_runs
    from worker.service.json.schedules import HISTORY_FIELDS, schedule_history_json
    from worker.service.schedules.schedule_actions import ScheduleName, list_schedule_runs

    cli = get_cli_context(ctx)
    with json_errors(cli, output, {**dict.fromkeys(HISTORY_FIELDS), "cluster": cluster}):
        settings = cli.open_settings()
        schedule_id = ScheduleName(cluster, drill, maintenance).build_id(settings)
        runs = asyncio.run(list_schedule_runs(settings, schedule_id, limit, print_warning))
    if output is OutputForm.JSON:
        print_json(schedule_history_json(cluster, schedule_id, runs))
    else:
        print_text(render_schedule_runs(runs, cli.style.paint))
    return 0


def run_switch(cli: CliContext, name: ScheduleName, switch: ScheduleSwitch, output: OutputForm) -> int:
    from worker.service.json.schedules import SWITCH_FIELDS
    from worker.service.schedules.schedule_actions import switch_schedule

    with json_errors(cli, output, {**dict.fromkeys(SWITCH_FIELDS), "cluster": name.cluster}) as fields:
        operation = asyncio.run(switch_schedule(cli.build_wiring(), name, switch, fields=fields, warn=print_warning))
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        audit_command = cli.format_advice(advise("audit show", operation))
        print_text(f"{name.cluster}: {switch.note}\n  on record  {audit_command}")
    return 0
