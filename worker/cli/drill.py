"""`quorate drill`: run a drill, list the scenarios and their last runs, validate a scenario file."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.runbooks import get_runbook
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run
from worker.cli.common.follow import OperationFollower
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.cli.common.planned_command import check_confirmed_name
from worker.cli.views.drill_plan import render_drill_plan
from worker.cli.views.results import print_result
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option

if TYPE_CHECKING:
    from datetime import datetime

    from quorate.drill.coverage import DrillCoverage
    from worker.inventory_file import Settings

LONG_TIMEOUT = "4h"
app = typer.Typer(help="Rehearse failures to prove that recovery works.", no_args_is_help=True)
ScenarioName = Annotated[
    str,
    typer.Argument(
        metavar="SCENARIO", help="This is a name from `quorate drill ls`, or the path of a scenario file."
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
LS_FIELDS = ("scenarios", "drills")
DUE_FIELDS = ("due",)
VALIDATE_FIELDS = ("scenario", "file")


@app.command()
def start(
    ctx: typer.Context,
    scenario: ScenarioName,
    cluster: ClusterName,
    *,
    in_production: InProductionOption = "",
    confirm: ConfirmRestoresOption = "",
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = LONG_TIMEOUT,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Run a drill now and wait for its verdict.

    The exit code is 0 if the drill passed, 3 if it passed with findings, 9 if it stopped early, and 10 if it failed.
    """
    from quorate.drill.authorization import build_drill_request
    from worker.runtime.operations_client import get_version
    from worker.scenarios import find_scenario as named

    here = cli_context(ctx)
    with json_errors(
        here,
        output,
        {**get_runbook("drill").empty_result(), "scenario": scenario, "cluster": cluster},
        after_refusal="quorate drill ls  # lists the other scenarios",
    ) as fields:
        settings = here.settings()
        settings.cluster(cluster)
        check_confirmed_name(cluster, confirm)
        asked = build_drill_request(
            settings.inventory,
            cluster,
            named(scenario),
            make_operation_id("drill"),
            get_actor(who),
            production=in_production,
            confirmed=get_actor(who) if confirm else "",
        )
        if dry_run:
            if output is OutputForm.TABLE:
                print_text(render_drill_plan(cluster, asked.scenario))
            return end_dry_run(here, output, fields, asked.scenario.model_dump(mode="json"))
        waiting = OperationFollower(here, output, parse_duration_option(wait_timeout), fields)
        result = waiting.begin(settings, "drill", replace(asked, version=get_version()))
    return print_result(result, here, output)


@app.command()
def ls(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """List the scenarios and their last runs.

    For each cluster, the list shows when a scenario last ran and how it ended. The command needs no daemon.
    """
    from worker.cli.views.format import format_table
    from worker.scenarios import list_shipped_scenarios, read_scenario

    here = cli_context(ctx)
    with json_errors(here, output, {key: [] for key in LS_FIELDS}) as fields:
        found = [read_scenario(path) for path in list_shipped_scenarios().values()]
        rows = read_coverage(here.settings())
        fields["scenarios"] = [
            {"scenario": each.scenario, "title": each.title, "faults": each.faults} for each in found
        ]
        fields["drills"] = [coverage_json(each) for each in rows]
        if output is OutputForm.JSON:
            print_json({**fields, "error": None})
            return 0
    kinds = [[each.scenario, "yes" if each.faults else "no", each.title] for each in found]
    print_text(format_table([["SCENARIO", "FAULTS", ""], *kinds]))
    print_text(f"\n{render_coverage(rows)}")
    return 0


@app.command()
def due(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """List the drills that are due.

    A drill is due if `drills` in the inventory requires it, and it never ran, ran too long ago, or failed. The exit
    code is 3 if a drill is due.
    """
    here = cli_context(ctx)
    with json_errors(here, output, {key: [] for key in DUE_FIELDS}) as fields:
        rows = [each for each in read_coverage(here.settings()) if each.why_due]
        fields["due"] = [coverage_json(each) for each in rows]
        if output is OutputForm.JSON:
            print_json({**fields, "error": None})
            return FINDINGS if rows else 0
    for each in rows:
        print_text(f"{get_colours().state('WARN')} {each.cluster}: the drill {each.scenario} is due: {each.why_due}")
        print_text(f"   next: {here.format_advice(f'quorate drill start {each.scenario} {each.cluster}')}")
    if not rows:
        print_text("nothing is due")
    return FINDINGS if rows else 0


@app.command()
def validate(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="This is the scenario file to check.")],
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check a scenario file for mistakes.

    Every mistake is reported with its line. The command needs no inventory.
    """
    from worker.scenarios import read_scenario

    here = cli_context(ctx)
    with json_errors(here, output, {"scenario": None, "file": str(file)}) as fields:
        found = read_scenario(file)
        fields["scenario"] = found.scenario
        if output is OutputForm.JSON:
            print_json({**fields, "error": None})
            return 0
    print_text(f"{found.scenario}: {found.title}; {len(found.stages)} stages, {len(found.proof)} proofs")
    return 0


def read_coverage(settings: "Settings") -> tuple["DrillCoverage", ...]:
    from datetime import UTC, datetime

    from worker.service.operation_history import read_drill_coverage

    return read_drill_coverage(settings.inventory, settings.operations, datetime.now(UTC))


def render_coverage(rows: tuple["DrillCoverage", ...]) -> str:
    from worker.cli.views.format import format_table

    if not rows:
        return "no drill was ever held, and the inventory requires none"
    colour = get_colours()
    cells = [
        [
            each.cluster,
            each.scenario,
            colour.state(each.verdict or "never"),
            format_drill_age(each.held, each.now),
            each.why_due or "-",
            each.operation or "-",
        ]
        for each in rows
    ]
    return format_table([["CLUSTER", "SCENARIO", "LAST", "AGO", "DUE", "OPERATION"], *cells])


def format_drill_age(at: "datetime | None", now: "datetime") -> str:
    from quorate.text.quantities import format_seconds

    return format_seconds((now - at).total_seconds()) if at else "-"


def coverage_json(each: "DrillCoverage") -> dict[str, Any]:
    return {
        "cluster": each.cluster,
        "scenario": each.scenario,
        "operation": each.operation or None,
        "outcome": each.verdict or None,
        "held_at": each.held.isoformat() if each.held else None,
        "within_s": each.within_s,
        "due": each.why_due or None,
    }
