"""`quorate tidy`: list the data that earlier operations kept on the nodes, and remove what is no longer needed."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Annotated

import typer

from quorate.advice import advise
from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.dry_run import advise_real_command, end_dry_run
from worker.cli.common.follow import print_result
from worker.cli.common.operation_options import OVERRIDE_PARAMETERS, SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName
from worker.cli.views.terminal import format_next
from worker.service.answer import Answer
from worker.service.inputs import parse_duration_option
from worker.service.json.results import ChangeAnswer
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


class KeptDataAnswer(Answer):
    host: str
    """The node on which it lies."""
    path: str
    """Its path on that node."""
    operation: str
    """The operation that has kept it."""
    size_bytes: int
    """The space that it takes."""
    age_s: int
    """The time since it was kept."""
    remove: bool
    """True if `--confirm` removes it."""
    reason: str
    """The reason why it stays."""


class TidyAnswer(ChangeAnswer, heading="quorate tidy"):
    """With `--confirm`, the object is [the result of a change](#the-result-of-a-change), and the outcome of a
    success is `tidied`. Without `--confirm`, it lists the data.
    """

    kept: Sequence[KeptDataAnswer] = ()
    """One object for each directory or file that an operation has kept."""
    frees_bytes: int | None = None
    """The space that `--confirm` frees."""
    unseen: Mapping[str, str]
    """The nodes that did not answer, each with the reason."""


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
    from worker.cli.common.planned_command import follow_planned_operation
    from worker.cli.views.kept_data import render_kept_data
    from worker.service.json.plans import build_plan_answer
    from worker.service.operations import plan_and_run
    from worker.service.operations.plans import sum_freed_bytes
    from worker.service.operations.requests import build_request

    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(TidyAnswer, runbook=RUNBOOK, unseen={}, after_refusal=advise("page", RUNBOOK)) as answer:
        check_confirmed_name(cluster, shared.confirm)
        wiring = cli.build_wiring(begins_operation=bool(shared.confirm) and not shared.dry_run)
        settings = wiring.settings
        request = build_request(settings, RUNBOOK, cluster, shared.requester, TidyOptions(parse_age_s(older_than)))
        survey = plan_and_run.survey_kept_data(wiring, request)
        answer.kept = [
            KeptDataAnswer.build_from(
                row.kept, host=row.kept.node, age_s=round(row.age_s), remove=not row.stays, reason=row.stays
            )
            for row in survey.rows
        ]
        answer.frees_bytes, answer.unseen = sum_freed_bytes(survey.rows), survey.unseen
        unseen = [f"{name} could not be inspected: {reason}" for name, reason in survey.unseen.items()]
        cli.show_text(lambda: "\n".join([render_kept_data(survey.rows), *unseen]))
        plan, removal = survey.plan, advise_real_command(cli, "--confirm", cluster)
        if shared.dry_run and plan:
            return end_dry_run(cli, answer, build_plan_answer(plan), advice=removal)
        if not shared.confirm or plan is None:
            answer.error = None
            cli.print_answer(answer, lambda: f"\n{format_next(cli.format_advice(removal))}" if plan else None)
            return 0
        has_daemon = asyncio.run(plan_and_run.has_free_daemon(settings, cluster))
        plan_and_run.check_daemon_runs(settings, has_daemon=has_daemon)
        planned = plan_and_run.PlannedRequest(request, plan, has_daemon, wiring.timeout_s)
        result = follow_planned_operation(cli, settings, planned, shared)
    return print_result(result, cli)


def parse_age_s(older_than: str) -> float:
    """Parse `--older-than`; without it, 0 stands for the inventory's value."""
    age_s = parse_duration_option(older_than) if older_than else 0.0
    if older_than and age_s <= 0:
        raise BadInput(f"--older-than {older_than}: expected more than zero")
    return age_s
