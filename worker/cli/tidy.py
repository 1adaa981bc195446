"""`quorate tidy`: list the data that earlier operations kept on the nodes, and remove what is no longer needed."""

import asyncio
from typing import Annotated

import typer

from quorate.advice import advise
from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.dry_run import advise_real_command, end_dry_run
from worker.cli.common.follow import print_result
from worker.cli.common.operation_options import OVERRIDE_PARAMETERS, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.views.terminal import format_next
from worker.service.inputs import parse_duration_option
from worker.service.json.values import success_json
from worker.service.requester import check_confirmed_name

RUNBOOK = "tidy"
KeptOlderThanOption = Annotated[
    str,
    typer.Option(
        "--older-than",
        metavar="DURATION",
        help="Remove only data that is older than this, such as 30d. The default is `keep` in the inventory.",
    ),
]


@add_shared_options(without=OVERRIDE_PARAMETERS)
def tidy(
    ctx: typer.Context, cluster: ClusterName, *, older_than: KeptOlderThanOption = "", shared: SharedOptions
) -> int:
    """Remove old data that operations kept on the nodes.

    Without --confirm, the command only lists the data. With --confirm, it removes what is old enough and no longer
    needed.

    To remove old backups from the store, use `quorate snapshots prune`.
    """
    from quorate.engine.options import TidyOptions
    from quorate.runbooks import get_runbook
    from worker.cli.common.planned_command import follow_planned_operation
    from worker.cli.views.kept_data import render_kept_data
    from worker.service.json.plans import kept_data_json, plan_json
    from worker.service.operations import plan_and_run
    from worker.service.operations.requests import build_request

    cli, output = get_cli_context(ctx), shared.output
    fields = get_runbook(RUNBOOK).build_empty_result() | kept_data_json(None)
    with json_errors(cli, output, fields, after_refusal=advise("page", RUNBOOK)):
        check_confirmed_name(cluster, shared.confirm)
        wiring = cli.build_wiring(begins_operation=bool(shared.confirm) and not shared.dry_run)
        settings = wiring.settings
        request = build_request(settings, RUNBOOK, cluster, shared.requester, TidyOptions(parse_age_s(older_than)))
        survey = plan_and_run.survey_kept_data(wiring, request)
        fields |= kept_data_json(survey)
        if output is OutputForm.TABLE:
            print_text(render_kept_data(survey.rows))
            for name, reason in survey.unseen.items():
                print_text(f"{name} could not be inspected: {reason}")
        plan, removal = survey.plan, advise_real_command(cli, "--confirm", cluster)
        if shared.dry_run and plan:
            return end_dry_run(cli, output, fields, plan_json(plan, cli.format_advice), advice=removal)
        if not shared.confirm or plan is None:
            if output is OutputForm.JSON:
                print_json(success_json(fields))
            elif plan:
                print_text(f"\n{format_next(cli.format_advice(removal))}")
            return 0
        has_daemon = asyncio.run(plan_and_run.has_free_daemon(settings, cluster))
        plan_and_run.check_daemon_runs(settings, has_daemon=has_daemon)
        planned = plan_and_run.PlannedRequest(request, plan, has_daemon, wiring.timeout_s)
        result = follow_planned_operation(cli, settings, planned, shared, fields)
    return print_result(result, cli, output)


def parse_age_s(older_than: str) -> float:
    """Parse `--older-than`; without it, 0 stands for the inventory's value."""
    age_s = parse_duration_option(older_than) if older_than else 0.0
    if older_than and age_s <= 0:
        raise BadInput(f"--older-than {older_than}: expected more than zero")
    return age_s
