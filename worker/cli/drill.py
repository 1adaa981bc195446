"""`quorate drill`: run a drill, list the scenarios and their last runs, validate a scenario file."""

from pathlib import Path
from typing import Annotated

import typer

from quorate.common.advice import advise
from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import OperationFollower, print_result
from worker.cli.common.operation_options import DryRunOption, end_dry_run
from worker.cli.common.options import ActorOption, ClusterName, OnMemberOption, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.views.drills import render_drill_list, render_drill_plan, render_due_drills
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.drills import (
    DrillAnswer,
    DrillList,
    DueDrills,
    ValidatedScenario,
    build_drill_list,
    build_last_drills,
)
lazy from worker.service.operations.drills import (
    list_due_drills,
    list_last_drills,
    prepare_drill,
    read_shipped_scenarios,
    validate_scenario,
)

LONG_TIMEOUT = "4h"

app = typer.Typer(help="Rehearse failures to prove that recovery works.", no_args_is_help=True)

ScenarioName = Annotated[
    str,
    typer.Argument(
        metavar="SCENARIO",
        help="This is a name from `quorate drill ls` or from the inventory, or the path of a scenario file.",
    ),
]
InProductionOption = Annotated[
    str,
    typer.Option(
        "--in-production", metavar="CLUSTER", help="Allow faults on a production cluster by repeating its name."
    ),
]
ConfirmRestoresOption = Annotated[
    str,
    typer.Option(
        "--confirm",
        metavar="CLUSTER",
        help="Approve every restore of the drill now by repeating the name of the cluster. Otherwise the drill"
        " waits for your approval.",
    ),
]


@app.command()
def start(
    ctx: typer.Context,
    scenario: ScenarioName,
    cluster: ClusterName,
    *,
    in_production: InProductionOption = "",
    confirm: ConfirmRestoresOption = "",
    on_member: OnMemberOption = False,
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = LONG_TIMEOUT,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Run a drill now and wait for its verdict.

    The exit code is 0 if the drill passed, 3 if it passed with findings, 9 if it stopped early, and 10 if it failed.
    """
    cli = get_cli_context(ctx, output)
    others = advise("drill ls", comment="lists the other scenarios")
    with cli.open_answer(
        DrillAnswer, runbook="drill", scenario=scenario, cluster=cluster, after_refusal=others
    ) as answer:
        settings = cli.open_settings()
        request = prepare_drill(
            settings,
            scenario,
            cluster,
            get_actor(actor_option),
            in_production=in_production,
            confirm=confirm,
            on_member=on_member,
        )
        if dry_run:
            cli.show_text(lambda: render_drill_plan(request, cli.style.paint))
            return end_dry_run(cli, answer, request.scenario.dump_fields())
        follower = OperationFollower(cli, parse_duration_option(wait_timeout))
        result = follower.start_and_wait(settings, "drill", request)
    return print_result(result, cli)


@app.command()
def ls(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """List the scenarios and their last runs.

    For each cluster, the list shows when a scenario last ran and how it ended. The command needs no daemon.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(DrillList):
        scenarios, drills = read_shipped_scenarios(), list_last_drills(cli.open_settings())
    cli.print_answer(
        build_drill_list(scenarios, drills), lambda: render_drill_list(scenarios, drills, cli.style.paint)
    )
    return 0


@app.command()
def due(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """List the drills that are due.

    A drill is due if `drills` in the inventory requires it, and it never ran, ran too long ago, or failed. The exit
    code is 3 if a drill is due.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(DueDrills):
        drills = list_due_drills(cli.open_settings())
    cli.print_answer(DueDrills(due=build_last_drills(drills)), lambda: render_due_drills(drills, cli.style))
    return FINDINGS if drills else 0


@app.command()
def validate(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="This is the scenario file to check.")],
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check a scenario file for mistakes.

    Every mistake is reported with its line. The command needs no inventory. If there is one, it has to define
    the checks that the scenario names.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(ValidatedScenario, file=file) as answer:
        scenario = validate_scenario(file, cli.read_settings)
    answer.scenario, answer.checks = scenario.scenario, list(scenario.list_own_checks())
    lines = [f"{scenario.scenario}: {scenario.title}; {len(scenario.stages)} stages, {len(scenario.proof)} proofs"]
    if answer.checks:
        lines.append(f"checks of the inventory: {', '.join(answer.checks)}")
    cli.print_answer(answer, lambda: "\n".join(lines))
    return 0
